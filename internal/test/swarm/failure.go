package swarm

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"time"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/keystore"
)

// A failure is a disagreement between the database and the model. It ends a run as a panic.
type failure struct {
	Kind   string // contains nothing specific to the run, because failures are grouped by it
	Detail string
}

// log adds a line to the trace.
func (w *world) log(format string, args ...any) {
	line := fmt.Sprintf(format, args...)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.trace = append(w.trace, line)
	w.tell(note{Trace: line})
	if w.alarm != nil {
		w.alarm.Reset(stepLimit)
	}
}

func (w *world) fail(kind, format string, args ...any) {
	panic(failure{kind, fmt.Sprintf(format, args...)})
}

// notice is like fail, for other goroutines. The run ends after the current operation.
func (w *world) notice(kind, format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.noticed = append(w.noticed, failure{kind, fmt.Sprintf(format, args...)})
}

func (w *world) failIfNoticed() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.noticed) > 0 {
		panic(w.noticed[0])
	}
}

func (w *world) must(what string, err error) { w.expect(what, nil, err) }

// expect compares an error with the one that the model predicts.
func (w *world) expect(what string, want, got error) {
	if want == sp.ErrNewer && w.wentBack() && w.on("laxrule") && errors.Is(got, sp.ErrProgram) {
		return // The replay has met a move that this release rejects first.
	}
	if !sameError(want, got) {
		w.fail(fmt.Sprintf("%s: want %s, got %s", what, class(want), class(got)), "%v", got)
	}
}

// sameError is errors.Is, except that a deleted game does not pass for one that does not exist.
func sameError(want, got error) bool {
	return errors.Is(got, want) && (want != sp.ErrNotFound || !errors.Is(got, sp.ErrDeleted))
}

func isAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

// class names an error for failure.Kind.
func class(err error) string {
	if err == nil {
		return "no error"
	}
	for _, known := range []error{
		sp.ErrCorrupt, sp.ErrProgram, sp.ErrNewer, sp.ErrDeleted, sp.ErrNotFound, sp.ErrNoPoint,
		sp.ErrCompacted, sp.ErrKeyReused, sp.ErrIllegal, errRule, sp.ErrRefused, sp.ErrConflict,
		sp.ErrUnsupported, sp.ErrQuarantined, sp.ErrBadEvent, keystore.ErrNoKey,
	} {
		if errors.Is(err, known) {
			return fmt.Sprintf("%q", strings.TrimPrefix(known.Error(), "savepoint: "))
		}
	}
	return "another error"
}

// same compares a value with the one that the model predicts. Nil and empty slices and maps are
// equal, because storing a state does not preserve the difference.
func (w *world) same(what string, where, want, got any) {
	if reflect.DeepEqual(want, got) {
		return
	}
	if a, b := fmt.Sprintf("%+v", want), fmt.Sprintf("%+v", got); a != b {
		a, b = differingParts(a, b)
		w.fail(what, "%v:\n want %s\n  got %s", where, a, b)
	}
}

// differingParts shortens two long texts to the part from just before their first difference.
func differingParts(a, b string) (string, string) {
	const shown, before = 700, 200
	common := 0
	for common < min(len(a), len(b)) && a[common] == b[common] {
		common++
	}
	if common > before && max(len(a), len(b)) > shown {
		a, b = "..."+a[common-before:], "..."+b[common-before:]
	}
	return fmt.Sprintf("%.*s", shown, a), fmt.Sprintf("%.*s", shown, b)
}

// eventually waits until check returns nil.
func (w *world) eventually(what string, check func() error) {
	deadline := time.Now().Add(w.env.waitLimit)
	for pause := 100 * time.Microsecond; ; pause = min(2*pause, 5*time.Millisecond) {
		err := check()
		if err == nil {
			return
		}
		w.failIfNoticed()
		if time.Now().After(deadline) {
			w.fail(what, "%v", err)
		}
		time.Sleep(pause)
	}
}

// sameFields is like same for two structs of one type. It groups failures by the first field that
// differs.
func (w *world) sameFields(what string, where, want, got any) {
	a, b := reflect.ValueOf(want), reflect.ValueOf(got)
	for i := range a.NumField() {
		if !a.Field(i).Equal(b.Field(i)) {
			w.fail(what+": "+a.Type().Field(i).Name, "%v:\n want %+v\n  got %+v", where, want, got)
		}
	}
}

func firstWord(s string) string {
	word, _, _ := strings.Cut(s, " ")
	return word
}

// warningHandler turns every warning in the log of a database into a failure, unless it contains
// one of the expected strings.
type warningHandler struct {
	w        *world
	expected []string
}

func (warningHandler) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelWarn }
func (h warningHandler) WithAttrs([]slog.Attr) slog.Handler         { return h }
func (h warningHandler) WithGroup(string) slog.Handler              { return h }

func (h warningHandler) Handle(_ context.Context, r slog.Record) error {
	text := r.Message
	r.Attrs(func(a slog.Attr) bool {
		if received, ok := a.Value.Any().(chan struct{}); ok {
			close(received)
		}
		text += " " + a.String()
		return true
	})
	if r.Message == logMarker || strings.Contains(r.Message, " stalled") { // A busy host can stall any commit.
		return nil
	}
	if slices.ContainsFunc(h.expected, func(s string) bool { return strings.Contains(text, s) }) {
		h.w.mu.Lock()
		defer h.w.mu.Unlock()
		h.w.warned = append(h.w.warned, text)
	} else if !h.w.toleratesUnsaved(r) {
		h.w.notice("log: "+r.Message, "%s", text)
	}
	return nil
}

// logMarker is the message that awaitLog sends through the log.
const logMarker = "the log has caught up"

// awaitLog waits until the handler has received all that the database has logged so far. The lines
// are written in the background and in order, but a full queue drops them, so the marker is repeated.
func (w *world) awaitLog() {
	for range w.env.waitLimit / time.Second {
		received := make(chan struct{})
		bridge.Of(w.db).Logger().Warn(logMarker, "received", received)
		select {
		case <-received:
			return
		case <-time.After(time.Second):
		}
	}
	w.fail("the log does not catch up", "the database must have a warningHandler")
}

// forgetWarnings must be called before a call whose warnings are checked, other than Open.
func (w *world) forgetWarnings() {
	w.awaitLog()
	w.clearWarnings()
}

func (w *world) clearWarnings() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.warned = nil
}

// hasWarned reports whether an allowed warning with a text has been logged since the database was
// opened or forgetWarnings was called.
func (w *world) hasWarned(text string) bool {
	w.awaitLog()
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.ContainsFunc(w.warned, func(s string) bool { return strings.Contains(s, text) })
}

// expectWarning compares the result of hasWarned with the model's prediction.
func (w *world) expectWarning(text string, want bool) {
	w.same(fmt.Sprintf("whether the log says %q", text), "the log", want, w.hasWarned(text))
}
