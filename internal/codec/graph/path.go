package graph

import (
	"cmp"
	"errors"
	"fmt"
	"github.com/liap-tui/savepoint/internal/codec"
	"slices"
	"strings"
)

// ErrTooLarge is wrapped by the errors for graphs that exceed a limit.
var ErrTooLarge = errors.New("exceeds a limit")

// An Error reports a value that cannot be stored or loaded.
type Error struct {
	Path string // such as Table.players[2].hand
	Err  error  // the problem, worded to follow Path in a sentence
}

func (e *Error) Error() string { return e.Path + " " + e.Err.Error() }
func (e *Error) Unwrap() error { return e.Err }

// asError converts a recovered panic to an *Error. This package aborts encoding and decoding by
// panicking with an *Error, which is returned as it is. Any other panic comes from a type's
// encoding method, and is reported at path().
func asError(recovered any, path func() string) error {
	if err, ok := recovered.(*Error); ok {
		return err
	}
	return &Error{path(), fmt.Errorf("caused a panic: %v", recovered)}
}

// joinPath joins the steps of a path for an error message. It omits the middle of a long path.
func joinPath(steps []string) string {
	if len(steps) > 24 {
		steps = slices.Concat(steps[:12], []string{"..."}, steps[len(steps)-8:])
	}
	return strings.Join(steps, "")
}

func (s step) String() string {
	if s.field != nil {
		return "." + s.field.goName
	}
	return fmt.Sprintf("[%d]", s.index)
}

// fail aborts the encoding with an error about the value at a. It does not return.
func (e *encoder) fail(a address, err error) {
	if e.assuming { // Only a scan finds the path.
		panic(abandoned{})
	}
	panic(&Error{e.pathTo(a), err})
}

// A span is a range of memory that holds len consecutive values of one type. home is the address of
// the reference that leads to it. pathTo uses spans to turn an address into a path.
type span struct {
	start uintptr
	plan  *plan
	len   int
	home  address
	label func(index int) string
}

// spans returns a span for each piece of memory that the scan has seen, sorted by address.
func (e *encoder) spans() (spans []span) {
	for _, n := range e.nodes.list {
		switch t, p := n.table, n.via; {
		case p == nil && n != e.root && !n.detached:
		case t != nil:
			spans = append(spans, span{t.keys.number(), p.key, len(t.order), n.home, func(int) string { return "[key]" }},
				span{t.values.number(), p.elem, len(t.order), n.home, func(int) string { return codec.AnyKey }})
		case n.len == pointerNode && n.within == nil:
			spans = append(spans, span{n.start, n.plan, 1, n.home, nil})
		case n.len > 0 && n.within == nil:
			spans = append(spans, span{n.start, n.plan, n.len, n.home, func(i int) string { return step{index: i}.String() }})
		}
	}
	for slot, b := range e.boxes {
		spans = append(spans, span{b.at.number(), b.plan, 1, slot, nil})
	}
	for key, s := range e.standIns {
		spans = append(spans, span{s.at.number(), key.plan.elem, 1, s.slot, nil})
	}
	spans = slices.DeleteFunc(spans, func(s span) bool { return s.len == 0 || s.plan.size == 0 })
	slices.SortStableFunc(spans, func(a, b span) int { return cmp.Compare(a.start, b.start) })
	return spans
}

// pathTo returns the path from the root to the value at a, such as Table.players[2].hand. It
// reconstructs the path from addresses. That is slow, but it is needed only for errors, and saves
// the encoder from tracking paths.
func (e *encoder) pathTo(a address) string {
	spans := e.spans()
	var steps []string // innermost first
	for range spans {
		i, _ := slices.BinarySearchFunc(spans, a.number()+1, func(s span, n uintptr) int { return cmp.Compare(s.start, n) })
		for i--; i >= 0 && a.number() >= spans[i].start+uintptr(spans[i].len)*spans[i].plan.size; {
			i--
		}
		if i < 0 {
			break
		}
		s := spans[i]
		var inner []string
		offset := a.number() - s.start
		if s.label != nil {
			inner = append(inner, s.label(int(offset/s.plan.size)))
		}
		for next, p, rest, ok := descend(s.plan, offset%s.plan.size); ok; next, p, rest, ok = descend(p, rest) {
			inner = append(inner, next.String())
		}
		slices.Reverse(inner)
		steps, a = append(steps, inner...), s.home
	}
	steps = append(steps, e.Codec.root.name)
	slices.Reverse(steps)
	return joinPath(steps)
}
