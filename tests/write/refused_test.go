//go:build slow

package write_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/report"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// ruled is a state whose rules fail as its event specifies.
type ruled struct {
	Phase string
	Break string // how Validate fails
	Next  string // how the timer's event fails
}

// obeyed is an event that makes one of the rule functions fail in a given way.
type obeyed struct{ Break string }

// armedWith sets a timer that appends an obeyed.
type armedWith struct{ Break string }

func (e armedWith) Apply(r *ruled, _ savepoint.Meta) error { r.Next = e.Break; return nil }

// wrongCard is a custom error type that a rule returns.
type wrongCard struct{ Card int }

func (e wrongCard) Error() string { return fmt.Sprintf("card %d is not yours", e.Card) }

// ruleFails lists the errors that a rule returns or panics with, and whether each is a refusal.
var ruleFails = map[string]struct {
	err     error
	refusal bool
}{
	"own":             {wrongCard{7}, true},
	"own, wrapped":    {fmt.Errorf("no: %w", wrongCard{7}), true},
	"own as ours":     {fmt.Errorf("%w: closed on Mondays", savepoint.ErrRefused), true},
	"own phase":       {fmt.Errorf("%w: not before the deal", savepoint.ErrIllegal), true},
	"ErrNotFound":     {fmt.Errorf("there is no such player: %w", savepoint.ErrNotFound), false},
	"ErrBadEvent":     {savepoint.ErrBadEvent, false},
	"ConflictError":   {&savepoint.ConflictError{}, false},
	"context":         {fmt.Errorf("ask the referee: %w", context.DeadlineExceeded), false},
	"panic":           {wrongCard{7}, false},
	"panic, refusal":  {&savepoint.RefusedError{Why: wrongCard{7}}, false},
	"panic, sentinel": {savepoint.ErrRefused, false},
}

// fail fails as the ruleFails entry in way specifies, if way names the given function.
func fail(function, way string) error {
	in, how, _ := strings.Cut(way, ": ")
	if in != function {
		return nil
	}
	if strings.HasPrefix(how, "panic") {
		panic(ruleFails[how].err)
	}
	return ruleFails[how].err
}

func (e obeyed) Check(*ruled, savepoint.Meta) error { return fail("Check", e.Break) }

func (e obeyed) Apply(r *ruled, _ savepoint.Meta) error {
	if e.Break == "Legal" {
		r.Phase = "nowhere"
	}
	r.Break = e.Break
	return fail("Apply", e.Break)
}

func ruledKind(st savepoint.Strategy) savepoint.Kind[ruled] {
	return savepoint.Kind[ruled]{
		Name: "ruled", Strategy: st, Events: savepoint.Events[ruled]{"obeyed": obeyed{}, "armed": armedWith{}}, Unrecorded: true,
		New: func() ruled { return ruled{Phase: "play"} }, Phase: func(r *ruled) string { return r.Phase }, Legal: map[string][]string{"play": {"over"}},
		Validate: func(r *ruled) error { return fail("Validate", r.Break) },
		Timer: func(s *savepoint.State[ruled]) (time.Time, savepoint.Event[ruled]) {
			if s.Value.Next == "" {
				return time.Time{}, nil
			}
			return s.Updated, obeyed{s.Value.Next}
		},
	}
}

// ruledVerb is a way to write to the machine "g" so that a rule fails.
type ruledVerb struct {
	text  string // the full error message, with %s for the rule's own message
	save  bool   // it writes a state instead of an event
	write func(ctx context.Context, s *savepoint.Store[ruled], way string) error
}

// inCallback appends an event inside an Update. If the Update ends in a refusal, the error inside
// the callback must already be one.
func inCallback(m *savepoint.Machine[ruled], way string) error {
	err := m.Append(obeyed{way})
	if _, how, _ := strings.Cut(way, ": "); errors.Is(err, savepoint.ErrRefused) != (ruleFails[how].refusal || way == "Legal") {
		return errors.New("in the callback it is another error")
	}
	return err
}

var ruledVerbs = map[string]ruledVerb{
	"Append": {`append to ruled "g": %s`, false, func(ctx context.Context, s *savepoint.Store[ruled], way string) error {
		_, err := s.Append(ctx, "g", obeyed{way})
		return err
	}},
	"Append with a Key": {`append to ruled "g": %s`, false, func(ctx context.Context, s *savepoint.Store[ruled], way string) error {
		_, err := s.Ref("g").Append(ctx, obeyed{way}, savepoint.Key("k"))
		return err
	}},
	"Go": {`append to ruled "g": %s`, false, func(ctx context.Context, s *savepoint.Store[ruled], way string) error {
		return s.Go(ctx, "g", obeyed{way}).Err()
	}},
	"Update": {`update ruled "g": %s`, false, func(ctx context.Context, s *savepoint.Store[ruled], way string) error {
		_, err := s.Update(ctx, "g", func(m *savepoint.Machine[ruled]) error { return inCallback(m, way) })
		return err
	}},
	"Update that wraps": {`update ruled "g": seat 3: %s`, false, func(ctx context.Context, s *savepoint.Store[ruled], way string) error {
		_, err := s.Update(ctx, "g", func(m *savepoint.Machine[ruled]) error { return fmt.Errorf("seat 3: %w", inCallback(m, way)) })
		return err
	}},
	"Update that forgets": {`update ruled "g": %s`, false, func(ctx context.Context, s *savepoint.Store[ruled], way string) error {
		_, err := s.Update(ctx, "g", func(m *savepoint.Machine[ruled]) error { _ = m.Append(obeyed{way}); return nil })
		return err
	}},
	"GoUpdate after a RevertTo": {`update ruled "g": %s`, false, func(ctx context.Context, s *savepoint.Store[ruled], way string) error {
		return s.GoUpdate(ctx, "g", func(m *savepoint.Machine[ruled]) error {
			if err := m.RevertTo(savepoint.Latest()); err != nil {
				return err
			}
			return m.Append(obeyed{way})
		}).Err()
	}},
	"DB.Update": {`update: write to ruled "g": %s`, false, func(ctx context.Context, s *savepoint.Store[ruled], way string) error {
		return s.DB().Update(ctx, func(tx *savepoint.Tx) error {
			for _, id := range []string{"other", "g"} {
				m, err := s.In(tx, id)
				if err != nil {
					return err
				}
				if id == "g" {
					return inCallback(m, way)
				}
				if err := m.Append(obeyed{}); err != nil {
					return err
				}
			}
			return nil
		})
	}},
	"Save": {`save to ruled "g": %s`, true, func(ctx context.Context, s *savepoint.Store[ruled], way string) error {
		_, err := s.Save(ctx, "g", stateOfRule(way))
		return err
	}},
	"Save in an Update": {`update ruled "g": %s`, true, func(ctx context.Context, s *savepoint.Store[ruled], way string) error {
		_, err := s.Update(ctx, "g", func(m *savepoint.Machine[ruled]) error { return m.Save(stateOfRule(way)) })
		return err
	}},
	"timer": {"%s", false, func(ctx context.Context, s *savepoint.Store[ruled], way string) error {
		if _, err := s.Append(ctx, "g", armedWith{way}); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
		defer cancel()
		if err := s.RunTimers(ctx); !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
		return errHook
	}},
}

// errHook stands for the error that only the Refused hook receives.
var errHook = errors.New("see the hook")

func stateOfRule(way string) ruled {
	if way == "Legal" {
		return ruled{Phase: "nowhere"}
	}
	return ruled{Phase: "play", Break: way}
}

// TestErrRefused makes each rule fail in each way, for each write method. A rule's rejection is a
// refusal with the rule's message, nothing else is a refusal, and the Refused hook receives the
// same error.
func TestErrRefused(t *testing.T) {
	for name, v := range ruledVerbs {
		t.Run(name, func(t *testing.T) {
			dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
				r := newRuledTest(t, ctx)
				for how := range ruleFails {
					for _, function := range []string{"Check", "Apply", "Validate"} {
						if !v.save || function == "Validate" {
							r.testVerb(t, ctx, v, function, how)
						}
					}
				}
				r.testVerb(t, ctx, v, "Legal", "")
				require.NoError(t, r.DB().Close())
			})
		})
	}
}

// ruledTest holds a store of games with failing rules, and the errors that its Refused hook has
// received.
type ruledTest struct {
	*savepoint.Store[ruled]
	told []error
}

func newRuledTest(t *testing.T, ctx context.Context) *ruledTest {
	r := &ruledTest{}
	db, err := savepoint.Open("ruled", &savepoint.Options{Engine: memory.New(), Hooks: []savepoint.Hooks{{Refused: func(w report.Write) { r.told = append(r.told, w.Err) }}}})
	require.NoError(t, err)
	r.Store, err = savepoint.Register(db, ruledKind(savepoint.Hybrid))
	require.NoError(t, err)
	_, err = r.Append(ctx, "g", armedWith{})
	require.NoError(t, err)
	return r
}

func (r *ruledTest) testVerb(t *testing.T, ctx context.Context, v ruledVerb, function, how string) {
	way, f, event := function+": "+how, ruleFails[how], "obeyed"
	if v.save {
		event = "_replaced"
	}
	text := strings.ReplaceAll(fmt.Sprint(f.err), "savepoint: ", "")
	player := text
	switch {
	case function == "Legal":
		way, f.err, f.refusal, player = function, savepoint.ErrIllegal, true, "that is not possible now"
		text = fmt.Sprintf(`illegal phase change: %q changes the phase from "play" to "nowhere", which Legal does not list`, event)
	case strings.HasPrefix(how, "panic"):
		text = "panic in " + function + ": " + text
	}
	if function == "Validate" {
		text = fmt.Sprintf("the state after %q is not valid: %s", event, text)
	}

	r.told = nil
	err := v.write(ctx, r.Store, way)
	synctest.Wait()
	require.NotEmpty(t, r.told, way)
	if errors.Is(err, errHook) {
		err = r.told[0]
	}
	after, loads := r.Load(ctx, "g")
	require.NoError(t, loads, way)
	assert.Empty(t, after.Value.Break, "nothing is stored")
	assert.Equal(t, "savepoint: "+fmt.Sprintf(v.text, text), err.Error(), way)
	if !errors.Is(f.err, savepoint.ErrRefused) { // a panic with a refusal must not match ErrRefused
		assert.ErrorIs(t, err, f.err, way)
	}
	for _, err := range append(r.told, err) {
		assert.Equal(t, f.refusal, errors.Is(err, savepoint.ErrRefused), "%s: %v", way, err)
		no, ok := errors.AsType[*savepoint.RefusedError](err)
		require.Equal(t, f.refusal, ok, "%s: %v", way, err)
		if ok {
			assert.Equal(t, err.Error(), no.Error(), "the full text is for the log")
			assert.Equal(t, []string{"ruled", "g", strings.TrimPrefix(event, "_replaced")}, []string{no.Kind, no.ID, no.Event})
			assert.EqualError(t, no.Why, player, "the player gets the rule's own text")
		}
	}
}

// TestErrRefused_Callback returns errors from callbacks. Only the callback's own errors and
// existing refusals count as refusals.
func TestErrRefused_Callback(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		r := newRuledTest(t, ctx)
		_, notFound := r.Load(ctx, "nobody")
		_, refused := r.Append(ctx, "other", obeyed{"Check: own"})
		ended, end := context.WithCancelCause(ctx)
		shutDown := errors.New("the server shuts down")
		for name, c := range map[string]struct {
			callback func(m *savepoint.Machine[ruled]) error
			why      string // the reason of the refusal; empty if it is not one
			from     string // kind, id and event of the refusal, if it is not the callback's
		}{
			"own":                {func(*savepoint.Machine[ruled]) error { return wrongCard{3} }, "card 3 is not yours", ""},
			"own after an error": {func(m *savepoint.Machine[ruled]) error { _ = m.With(savepoint.NoWait()); return wrongCard{3} }, "card 3 is not yours", ""},
			"refused before":     {func(*savepoint.Machine[ruled]) error { return refused }, "card 7 is not yours", "ruled other obeyed"},
			"not found before":   {func(*savepoint.Machine[ruled]) error { return fmt.Errorf("no such player: %w", notFound) }, "", ""},
			"condition":          {func(m *savepoint.Machine[ruled]) error { return m.With(savepoint.NoWait()) }, "", ""},
			"no point":           {func(m *savepoint.Machine[ruled]) error { return m.RevertTo(savepoint.AtSeq(99)) }, "", ""},
			"cause": {func(*savepoint.Machine[ruled]) error {
				end(shutDown)
				return fmt.Errorf("ask the referee: %w", context.Cause(ended))
			}, "", ""},
			"panic": {func(m *savepoint.Machine[ruled]) error { panic(m.Append(obeyed{"Check: own"})) }, "", ""},
		} {
			for _, across := range []bool{false, true} {
				ctx, from := ended, "ruled g "
				if name != "cause" {
					ctx = t.Context()
				}
				_, err := r.Update(ctx, "g", c.callback)
				if across {
					from = "  "
					err = r.DB().Update(ctx, func(tx *savepoint.Tx) error {
						m, err := r.In(tx, "g")
						if err != nil {
							return err
						}
						return c.callback(m)
					})
				}
				require.Error(t, err, name)
				no, ok := errors.AsType[*savepoint.RefusedError](err)
				assert.Equal(t, c.why != "", ok, "%s: %v", name, err)
				assert.Equal(t, c.why != "", errors.Is(err, savepoint.ErrRefused), "%s: %v", name, err)
				if ok {
					assert.EqualError(t, no.Why, c.why)
					assert.Equal(t, cmp.Or(c.from, from), strings.Join([]string{no.Kind, no.ID, no.Event}, " "), name)
				}
			}
		}
		require.NoError(t, r.DB().Close())
	})
}

// TestErrRefused_Merge checks the error of a Merge that rejects a state.
func TestErrRefused_Merge(t *testing.T) {
	k := ruledKind(savepoint.Hybrid)
	k.Merge = func(_, mine, _ ruled) (ruled, error) { return mine, fail("Merge", mine.Break) }
	s, err := savepoint.Register(dbtest.Open(t, savepoint.Memory, nil), k)
	require.NoError(t, err)
	for range 2 {
		_, err = s.Append(t.Context(), "g", armedWith{})
		require.NoError(t, err)
	}
	_, err = s.Save(t.Context(), "g", stateOfRule("Merge: own"), savepoint.IfSeq(1))
	no, ok := errors.AsType[*savepoint.RefusedError](err)
	require.True(t, ok, "%v", err)
	assert.Equal(t, wrongCard{7}, no.Why)
	_, err = s.Save(t.Context(), "g", stateOfRule("Merge: ConflictError"), savepoint.IfSeq(1))
	assert.NotErrorIs(t, err, savepoint.ErrRefused)
	assert.ErrorIs(t, err, savepoint.ErrConflict)
}

// refusing is the armed event in a release that can no longer apply it.
type refusing struct{ Break string }

func (refusing) Apply(*ruled, savepoint.Meta) error { return ruleFails["own as ours"].err }

// TestErrRefused_Replay makes an Apply that originally succeeded fail during a replay. That is a
// bug in the application, so it must not reach a player as a refusal.
func TestErrRefused_Replay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		at, k := dbtest.Somewhere(t), ruledKind(savepoint.EventSourced)
		dbtest.Use(t, at, k, func(s *savepoint.Store[ruled]) {
			_, err := s.Append(t.Context(), "g", armedWith{})
			require.NoError(t, err)
		})
		k.Events["armed"] = refusing{}
		dbtest.Use(t, at, k, func(s *savepoint.Store[ruled]) {
			for name, v := range ruledVerbs {
				if name == "timer" {
					continue
				}
				err := v.write(t.Context(), s, "")
				require.ErrorIs(t, err, savepoint.ErrProgram, name)
				assert.NotErrorIs(t, err, savepoint.ErrRefused, name)
				assert.False(t, errors.As(err, new(*savepoint.RefusedError)), name)
			}
		})
	})
}
