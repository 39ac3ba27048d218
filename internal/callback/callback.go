// Package callback calls the program's functions while locks are held, and finds
// calls of the library that are made inside of them.
//
// Such a nested call waits for ever if it needs a lock that its own callback holds.
// To find this costs nothing until a call has waited for a while: then it reads the
// stack of its own goroutine. Functions of the program that run under a lock are
// called through [Marks.Run], which leaves frames of its own on the stack.
package callback

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// ErrNested is the error of a nested call that would wait for its own callback.
var ErrNested = errors.New("savepoint: nested call")

// patience is how long a call waits before it looks whether it is nested.
const patience = 10 * time.Millisecond

// numbers are the numbers in use.
var numbers struct {
	mu   sync.Mutex
	used []bool
}

// Marks marks the callbacks of one database on the stacks of the goroutines that
// run them. All methods may be called from several goroutines.
type Marks struct {
	number     int // of the database among those that are open: the least that was free
	maxWaiting int
	waits      waits
	alone      atomic.Int32 // callbacks that RunAlone runs
	turns      sync.Pool    // of *turn; not shared, because testing/synctest allows no timer and no channel in two bubbles
}

// NewMarks returns the marks of a database. At most maxWaiting calls wait for one of
// its locks.
func NewMarks(maxWaiting int) *Marks {
	m := &Marks{maxWaiting: maxWaiting}
	m.turns.New = newTurn
	numbers.mu.Lock()
	defer numbers.mu.Unlock()
	if m.number = slices.Index(numbers.used, false); m.number < 0 {
		m.number, numbers.used = len(numbers.used), append(numbers.used, false)
	}
	numbers.used[m.number] = true
	return m
}

// End frees the number of the database. It is called once, after its last callback.
func (m *Marks) End() {
	numbers.mu.Lock()
	defer numbers.mu.Unlock()
	numbers.used[m.number] = false
}

// Run calls fn, which calls functions of the program while it holds a lock.
func (m *Marks) Run(fn func() error) error { return marked(m.number, fn) }

// marked calls fn below frames that spell number, one or two for each binary digit. So the stack
// shows which database has called, and a call of another database is not taken for a nested one.
//
//go:noinline
func marked(number int, fn func() error) error {
	switch {
	case number == 0:
		return fn()
	case number%2 == 1:
		return marked(number/2, fn)
	}
	return even(number/2-1, fn)
}

//go:noinline
func even(number int, fn func() error) error { return marked(number, fn) }

// spelled returns the number in the frames of marked with which a stack begins, and how many they are.
func spelled(stack []string) (number, frames int) {
	for frames = 1; frames < len(stack); frames++ {
		switch stack[frames] {
		case here + ".marked":
			number = 2*number + 1
		case here + ".even":
			number = 2*number + 2
			frames++
		default:
			return number, frames
		}
	}
	return number, len(stack)
}

// RunAlone is Run for a callback that no write can end before: one that needs a write in it would wait for ever.
func (m *Marks) RunAlone(fn func() error) error {
	m.alone.Add(1)
	defer m.alone.Add(-1)
	return m.Run(func() error { return alone(fn) })
}

//go:noinline
func alone(fn func() error) error { return fn() }

// CheckAlone returns an error that matches ErrNested if the calling goroutine is inside of a callback that
// RunAlone runs, otherwise nil. It costs nothing while there is none.
func (m *Marks) CheckAlone() error {
	if m.alone.Load() == 0 {
		return nil
	}
	names := stack()
	if !slices.Contains(names, here+".alone") {
		return nil
	}
	return findNested(names, m.number, 0)
}

// Check returns an error that matches ErrNested if the calling goroutine is inside of a
// callback of the database, otherwise nil.
func (m *Marks) Check() error { return findNested(stack(), m.number, 0) }

// Await calls wait, which waits until ctx ends at most. If that takes longer than
// patience, Await returns ErrNested in a callback; elsewhere it calls wait again.
func (m *Marks) Await(ctx context.Context, wait func(context.Context) error) error {
	short, cancel := context.WithTimeoutCause(ctx, patience, errImpatient)
	err := wait(short)
	cancel()
	if !errors.Is(err, errImpatient) {
		return err
	}
	if err := m.Check(); err != nil {
		return err
	}
	return wait(ctx)
}

var errImpatient = errors.New("time to look at the stack")

// stack returns the names of the functions on the stack of the calling goroutine,
// the innermost first.
func stack() (names []string) {
	pcs := make([]uintptr, 128)
	n := runtime.Callers(2, pcs)
	for n == len(pcs) {
		pcs = make([]uintptr, 4*len(pcs))
		n = runtime.Callers(2, pcs)
	}
	frames := runtime.CallersFrames(pcs[:n])
	for more := n > 0; more; {
		var f runtime.Frame
		f, more = frames.Next()
		names = append(names, f.Function)
	}
	return names
}

// here is the import path of this package, and module that of the library's root.
var (
	here   = reflect.TypeFor[Marks]().PkgPath()
	module = strings.TrimSuffix(here, "/internal/callback")
)

// inlined is the name of an iterator of the library that the compiler has put into the
// function which ranges over it: "main.play.(*Store[...]).Events.1".
var inlined = regexp.MustCompile(`^.+\.(\(\*(?:Store\[\.\.\.\]|View\[\.\.\.\]|DB)\)\.\w+)\.\d+$`)

// findNested looks in a stack for a callback of the database with a number. The
// innermost own ones are left out.
func findNested(stack []string, number, own int) error {
	call := ""     // the method that the program has called last
	function := "" // of the program, which has called it: the one that the library runs
	found := false // function is the one
	for i := 0; i < len(stack); i++ {
		name := inlined.ReplaceAllString(stack[i], module+".$1")
		if method, ok := strings.CutPrefix(name, module+"/view."); ok { // it calls the root for the program
			name = module + "." + method
		}
		switch {
		case name == here+".marked":
			of, frames := spelled(stack[i:])
			i += frames - 1
			if function == "" || of != number {
				continue
			}
			if own--; own >= 0 {
				continue
			}
			return fmt.Errorf("%w: %s in %s, which %s runs and this call waits for: make the call before it or after it",
				ErrNested, call, function, outermost(stack[i+1:]))
		case strings.HasPrefix(name, module+"."):
			if found = function != ""; !found {
				call = method(name)
			}
		case !isBetween(name) && !found:
			function = name
		}
	}
	return nil
}

// outermost returns the method through which the program has entered the library.
func outermost(stack []string) (call string) {
	for _, name := range stack {
		if strings.HasPrefix(name, module+".") {
			call = method(name)
		} else if !isBetween(name) {
			break
		}
	}
	return call
}

// isBetween reports whether a function is neither of the program nor of the library's
// root: it is of another package of the library, the runtime, or what encodes states.
func isBetween(name string) bool {
	for _, prefix := range []string{module + "/internal/", module + "/engine", "runtime.", "reflect.", "github.com/vmihailenco/"} {
		if strings.HasPrefix(name, prefix) {
			return true
		}
	}
	return false
}

// method shortens the name of a function of the root: "Store.Load" for
// "github.com/liap-tui/savepoint.(*Store[...]).Load.func1".
func method(name string) string {
	name = strings.NewReplacer("(*", "", ")", "", "[...]", "").Replace(strings.TrimPrefix(name, module+"."))
	parts := strings.SplitN(name, ".", 3)
	return strings.Join(parts[:min(2, len(parts))], ".")
}
