//go:build slow

package write_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/table"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// stranger is an event that the kind does not list.
type stranger struct{ Text string }

func (stranger) Apply(*table.State, savepoint.Meta) error { return nil }

// TestDraft_BadEvents appends nil, unknown types, and values in place of pointers. Each returns
// ErrBadEvent, and nothing is queued.
func TestDraft_BadEvents(t *testing.T) {
	dbtest.OnEach(t, func(t *testing.T, db *savepoint.DB) {
		ctx := t.Context()
		s := table.Register(t, db)
		table.Begin(t, s, "g", 1)
		before, groups := dbtest.Load(t, s, "g"), db.Stats().Groups
		for name, c := range map[string]struct {
			ev    savepoint.Event[table.State]
			words []string
		}{
			"nil":                     {nil, []string{"nil", `"g"`}},
			"nil pointer":             {(*table.Noted)(nil), []string{"nil", `"g"`}},
			"unknown type":            {stranger{}, []string{`"table"`, "write_test.stranger"}},
			"pointer for a value":     {&table.Moved{To: "turn"}, []string{"*table.Moved", "append a value"}},
			"nil pointer for a value": {(*table.Moved)(nil), []string{"append a value"}},
		} {
			t.Run(name, func(t *testing.T) {
				_, err := s.Append(ctx, "g", c.ev)
				dbtest.AssertError(t, err, savepoint.ErrBadEvent, c.words...)
				dbtest.AssertError(t, s.Go(ctx, "g", c.ev).Err(), savepoint.ErrBadEvent, c.words...)
				_, err = s.Append(ctx, "g", c.ev, savepoint.Key("k"))
				dbtest.AssertError(t, err, savepoint.ErrBadEvent, c.words...)
				_, err = s.Update(ctx, "g", func(m *savepoint.Machine[table.State]) error {
					require.NoError(t, m.Append(&table.Noted{Text: "before"}))
					_ = m.Append(c.ev)
					return nil
				})
				dbtest.AssertError(t, err, savepoint.ErrBadEvent, c.words...)
			})
		}
		_, err := savepoint.Register(db, savepoint.Kind[table.State]{Name: "pointers", Events: savepoint.Events[table.State]{"moved": &table.Moved{}}, Unrecorded: true})
		require.NoError(t, err)
		p, err := savepoint.Register(db, savepoint.Kind[table.State]{Name: "pointers", Events: savepoint.Events[table.State]{"moved": &table.Moved{}}, Unrecorded: true})
		require.NoError(t, err)
		_, err = p.Append(ctx, "g", table.Moved{To: "turn"})
		dbtest.AssertError(t, err, savepoint.ErrBadEvent, "append a pointer")
		assert.Equal(t, before, dbtest.Load(t, s, "g"))
		assert.Equal(t, groups, db.Stats().Groups)
	})
}

// nothing is an event with an empty encoding.
type nothing struct{}

func (nothing) Apply(*table.State, savepoint.Meta) error { return nil }

// TestDraft_EventTooLarge checks that an event of exactly MaxEvent bytes is accepted, and that one
// more byte returns ErrTooLarge.
func TestDraft_EventTooLarge(t *testing.T) {
	const limit = 1000
	for name, path := range dbtest.Engines {
		t.Run(name, func(t *testing.T) {
			db := dbtest.Open(t, path(t), &savepoint.Options{MaxEvent: limit})
			k := table.Kind()
			k.Events["nothing"] = nothing{}
			s, err := savepoint.Register(db, k)
			require.NoError(t, err)
			ctx := t.Context()
			_, err = s.Append(ctx, "g", nothing{})
			require.NoError(t, err, "0 bytes")
			fits := 0 // the longest text that is accepted
			for step := 512; step > 0; step /= 2 {
				if _, err := s.Append(ctx, "g", &table.Noted{Text: strings.Repeat("x", fits+step)}); err == nil {
					fits += step
				}
			}
			require.Greater(t, fits, limit-100)
			before, groups := dbtest.Load(t, s, "g"), db.Stats().Groups
			for _, n := range []int{fits + 1, fits + 2, 10 * limit} {
				big := &table.Noted{Text: strings.Repeat("x", n)}
				_, err = s.Append(ctx, "g", big)
				dbtest.AssertError(t, err, savepoint.ErrTooLarge, `"noted"`, `"g"`, fmt.Sprint(limit-fits+n, " bytes"), "MaxEvent 1000")
				dbtest.AssertError(t, s.Go(ctx, "g", big).Err(), savepoint.ErrTooLarge)
				_, err = s.Update(ctx, "g", func(m *savepoint.Machine[table.State]) error { return m.Append(&table.Noted{Text: "a"}, big) })
				dbtest.AssertError(t, err, savepoint.ErrTooLarge)
			}
			assert.Equal(t, groups, db.Stats().Groups, "nothing was queued")
			assert.Zero(t, db.Stats().Queue.Steps)
			assert.Equal(t, before, dbtest.Load(t, s, "g"))
			_, err = s.Append(ctx, "g", &table.Noted{Text: strings.Repeat("x", fits)})
			require.NoError(t, err, "the limit itself is accepted")
		})
	}
}

// TestDraft_StateTooLarge exceeds MaxState with a Save and with an event that triggers a snapshot.
// Each returns ErrTooLarge, and nothing is queued.
func TestDraft_StateTooLarge(t *testing.T) {
	big := table.State{Note: strings.Repeat("x", 2000)}
	for name, path := range dbtest.Engines {
		t.Run(name, func(t *testing.T) {
			db := dbtest.Open(t, path(t), &savepoint.Options{MaxState: 1000})
			ctx := t.Context()
			k := table.Kind()
			k.Snapshot = savepoint.SnapshotPolicy{Events: 3, OnClose: savepoint.Off}
			s, err := savepoint.Register(db, k)
			require.NoError(t, err)
			table.Begin(t, s, "g", 1)
			before, groups := dbtest.Load(t, s, "g"), db.Stats().Groups
			_, err = s.Save(ctx, "g", big)
			dbtest.AssertError(t, err, savepoint.ErrTooLarge, `"g"`, "state", "MaxState 1000")
			_, err = s.Update(ctx, "g", func(m *savepoint.Machine[table.State]) error { return m.Save(big) })
			dbtest.AssertError(t, err, savepoint.ErrTooLarge, "MaxState 1000")
			_, err = s.Append(ctx, "g", &table.Noted{Text: big.Note}) // this event triggers a snapshot
			dbtest.AssertError(t, err, savepoint.ErrTooLarge, "MaxState 1000")
			assert.Equal(t, before, dbtest.Load(t, s, "g"))
			assert.Equal(t, groups, db.Stats().Groups)
			table.Note(t, s, "g", 1)

			k = table.KindOf(savepoint.SnapshotOnly)
			k.Name = "only"
			only, err := savepoint.Register(db, k)
			require.NoError(t, err)
			_, err = only.Append(ctx, "g", &table.Noted{Text: big.Note})
			dbtest.AssertError(t, err, savepoint.ErrTooLarge, "MaxState 1000")
			_, err = only.Load(ctx, "g")
			require.ErrorIs(t, err, savepoint.ErrNotFound)
		})
	}
}

// judged fails or panics in Check, depending on its fields.
type judged struct{ Fail, Panic bool }

func (e judged) Check(*table.State, savepoint.Meta) error {
	if e.Panic {
		panic(errJudged)
	}
	if e.Fail {
		return errJudged
	}
	return nil
}

func (e judged) Apply(*table.State, savepoint.Meta) error { return nil }

var errJudged = errors.New("judged")

// TestDraft_CallbackFailsOrPanics makes each function of a kind and each callback fail and panic.
// The error names the machine and the function, nothing is stored, and the machine accepts the next
// write.
func TestDraft_CallbackFailsOrPanics(t *testing.T) {
	dbtest.OnEach(t, func(t *testing.T, db *savepoint.DB) {
		ctx := t.Context()
		k := table.Kind()
		k.Events["judged"] = judged{}
		k.Validate = func(v *table.State) error {
			switch v.Note {
			case "invalid by ":
				return errJudged
			case "validate panics by ":
				panic(errJudged)
			}
			return nil
		}
		k.Phase = func(v *table.State) string {
			if v.Note == "phase panics by " {
				panic(errJudged)
			}
			return v.Phase
		}
		s, err := savepoint.Register(db, k)
		require.NoError(t, err)
		table.Begin(t, s, "g", 2)
		before, groups := dbtest.Load(t, s, "g"), db.Stats().Groups
		for name, c := range map[string]struct {
			ev savepoint.Event[table.State]
			in string // where the panic is, empty for an error
			is error
		}{
			"Check fails":     {judged{Fail: true}, "", errJudged},
			"Check panics":    {judged{Panic: true}, "Check", errJudged},
			"Apply fails":     {&table.Noted{Text: "x", Fail: true}, "", nil},
			"Apply panics":    {&table.Noted{Text: "x", Panic: true}, "Apply", nil},
			"Validate fails":  {&table.Noted{Text: "invalid"}, "", errJudged},
			"Validate panics": {&table.Noted{Text: "validate panics"}, "Validate", errJudged},
			"Phase panics":    {&table.Noted{Text: "phase panics"}, "Phase", errJudged},
		} {
			t.Run(name, func(t *testing.T) {
				for way, write := range map[string]func() error{
					"Append": func() error { _, err := s.Append(ctx, "g", c.ev); return err },
					"Go":     func() error { return s.Go(ctx, "g", c.ev).Err() },
					"Update": func() error {
						_, err := s.Update(ctx, "g", func(m *savepoint.Machine[table.State]) error {
							require.NoError(t, m.Append(table.Plays[2]))
							_ = m.Append(c.ev)
							return nil
						})
						return err
					},
					"across": func() error {
						return db.Update(ctx, func(tx *savepoint.Tx) error {
							m, err := s.In(tx, "g")
							require.NoError(t, err)
							require.NoError(t, m.Append(table.Plays[2]))
							_ = m.Append(c.ev)
							return nil
						})
					},
				} {
					err := write()
					dbtest.AssertError(t, err, c.is, "table", `"g"`)
					var p *savepoint.PanicError
					if c.in != "" && assert.ErrorAs(t, err, &p, way) {
						assert.Equal(t, c.in, p.In)
						assert.NotEmpty(t, p.Stack)
						dbtest.AssertError(t, err, nil, "panic in "+c.in)
					}
					assert.Equal(t, before, dbtest.Load(t, s, "g"))
				}
			})
		}
		panics := func(*savepoint.Machine[table.State]) error { panic("in fn") }
		_, err = s.Update(ctx, "g", panics)
		dbtest.AssertError(t, err, nil, `"g"`, "panic in the callback", "in fn")
		dbtest.AssertError(t, s.GoUpdate(ctx, "g", panics).Err(), nil, "panic in the callback")
		_, err = s.Update(ctx, "g", nil)
		dbtest.AssertError(t, err, nil, `"g"`, "callback is nil")
		dbtest.AssertError(t, db.Update(ctx, func(*savepoint.Tx) error { panic("in fn") }), nil, "panic in the callback")
		dbtest.AssertError(t, db.Update(ctx, nil), nil, "callback is nil")
		dbtest.AssertError(t, db.Update(ctx, func(tx *savepoint.Tx) error {
			m, err := s.In(tx, "g")
			require.NoError(t, err)
			require.NoError(t, m.Append(table.Plays[2]))
			return errJudged
		}), errJudged)
		dbtest.AssertError(t, s.View(ctx, "g", func(*savepoint.State[table.State]) error { panic("in fn") }), nil, `"g"`, "panic in the callback")
		dbtest.AssertError(t, s.View(ctx, "g", nil), nil, `"g"`, "callback")
		assert.Equal(t, before, dbtest.Load(t, s, "g"))
		assert.Equal(t, groups, db.Stats().Groups)
		_, err = s.Append(ctx, "g", table.Plays[2], savepoint.IfSeq(3)) // the machine is not locked, and the committer runs
		require.NoError(t, err)

		k = table.Kind()
		k.Name, k.New = "new panics", func() table.State { panic(errJudged) }
		n, err := savepoint.Register(db, k)
		require.NoError(t, err)
		_, err = n.Append(ctx, "g", table.Deal())
		dbtest.AssertError(t, err, errJudged, "panic in New")
		_, err = n.Load(ctx, "g")
		dbtest.AssertError(t, err, errJudged, "panic in New")
		k.Name, k.New, k.Phase = "phase panics", nil, func(*table.State) string { panic(errJudged) }
		n, err = savepoint.Register(db, k)
		require.NoError(t, err)
		_, err = n.Append(ctx, "g", table.Deal())
		dbtest.AssertError(t, err, errJudged, "panic in Phase")
		assert.Empty(t, db.Quarantined())
	})
}

// TestDraft_IllegalPhaseAndWrongSeq violates Legal and IfSeq with every write method. The errors
// report the expected and actual values, and nothing is stored.
func TestDraft_IllegalPhaseAndWrongSeq(t *testing.T) {
	dbtest.OnEach(t, func(t *testing.T, db *savepoint.DB) {
		ctx := t.Context()
		s := table.Register(t, db)
		table.Begin(t, s, "g", 2)
		before := dbtest.Load(t, s, "g")
		_, err := s.Append(ctx, "g", table.Moved{To: "waiting"})
		dbtest.AssertError(t, err, savepoint.ErrIllegal, `"g"`, `"moved"`, `"turn"`, `"waiting"`, "Legal")
		_, err = s.Save(ctx, "g", table.State{Phase: "nowhere"})
		dbtest.AssertError(t, err, savepoint.ErrIllegal, `"g"`, `"turn"`, `"nowhere"`)
		assert.EqualValues(t, 2, db.Stats().Illegal)

		for want, write := range map[uint64]func(o ...savepoint.WriteOption) error{
			7: func(o ...savepoint.WriteOption) error { _, err := s.Append(ctx, "g", table.Plays[2], o...); return err },
			2: func(o ...savepoint.WriteOption) error { _, err := s.Save(ctx, "g", before.Value, o...); return err },
			0: func(o ...savepoint.WriteOption) error { return s.Go(ctx, "g", table.Plays[2], o...).Err() },
			1: func(o ...savepoint.WriteOption) error { _, err := s.Delete(ctx, "g", o...); return err },
			4: func(o ...savepoint.WriteOption) error {
				return db.Update(ctx, func(tx *savepoint.Tx) error { _, err := s.In(tx, "g", o...); return err })
			},
			5: func(o ...savepoint.WriteOption) error {
				_, err := s.Update(ctx, "g", func(*savepoint.Machine[table.State]) error { t.Error("the callback ran"); return nil }, o...)
				return err
			},
		} {
			err := write(savepoint.IfSeq(want))
			var c *savepoint.ConflictError
			require.ErrorAs(t, err, &c)
			assert.Equal(t, savepoint.ConflictError{Kind: "table", ID: "g", Want: want, Have: 3}, *c)
			dbtest.AssertError(t, err, savepoint.ErrConflict, `"g"`, "is at seq 3", fmt.Sprint("expected ", want), "reload it and retry")
		}
		_, err = s.Append(ctx, "new", table.Deal(), savepoint.IfSeq(1))
		dbtest.AssertError(t, err, savepoint.ErrConflict, `"new"`, "is at seq 0", "expected 1")
		assert.Equal(t, before, dbtest.Load(t, s, "g"))
		assert.EqualValues(t, 7, db.Stats().Conflicts)
	})
}

// TestStore_NoWait_FullQueue fills a one-slot queue while the engine blocks in a commit. A write
// with NoWait returns ErrBusy, stores nothing and leaves the machine unchanged. A write without
// NoWait waits until its context is done. Both succeed once the queue has a free slot.
func TestStore_NoWait_FullQueue(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		f := faulty.New()
		db, s := tally.OpenFaulty(t, f, savepoint.Options{Queue: 1}, tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy))
		gate := make(chan struct{})
		heal := f.Inject(faulty.Gate(gate))
		first := s.Go(ctx, "a", tally.Added{N: 2})
		_, err := s.Append(ctx, "b", tally.Added{N: 2}, savepoint.NoWait())
		require.ErrorIs(t, err, savepoint.ErrBusy)
		err = db.Update(ctx, func(*savepoint.Tx) error { t.Error("the callback runs"); return nil }, savepoint.NoWait())
		require.ErrorIs(t, err, savepoint.ErrBusy)
		over, cancel := context.WithCancel(ctx)
		cancel()
		_, err = s.Append(over, "b", tally.Added{N: 2})
		require.ErrorIs(t, err, context.Canceled)
		heal()
		close(gate)
		require.NoError(t, first.Err())
		_, err = s.Load(ctx, "b")
		require.ErrorIs(t, err, savepoint.ErrNotFound)
		h, err := s.Append(ctx, "b", tally.Added{N: 2}, savepoint.NoWait())
		require.NoError(t, err)
		require.EqualValues(t, 1, h.Seq)
		require.NoError(t, db.Close())
	})
}
