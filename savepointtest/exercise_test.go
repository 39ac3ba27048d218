package savepointtest_test

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/savepointtest"
	"github.com/liap-tui/savepoint/view"
)

// board is a state that an application can misuse in many ways.
type board struct {
	Seats map[string]int
	Order []string
	N     int64
}

// act is an event whose Apply does whatever the test selects.
type act struct{ What string }

func (e act) Check(b *board, _ savepoint.Meta) error {
	if e.What == "check" {
		b.N++
	}
	return nil
}

func (e act) Apply(b *board, _ savepoint.Meta) error {
	b.N++
	switch e.What {
	case "seats":
		b.Seats = map[string]int{"ann": 1, "bob": 2, "cid": 3, "dan": 4, "eva": 5, "fay": 6}
	case "clock":
		b.N = time.Now().UnixNano()
	case "random":
		b.N = rand.Int64()
	case "order":
		b.Order = nil
		for name := range b.Seats {
			b.Order = append(b.Order, name)
		}
	}
	return nil
}

// half decodes to a different value than was encoded.
type half struct{ A int }

func (half) Apply(*board, savepoint.Meta) error { return nil }

func (h half) MarshalText() ([]byte, error) { return []byte{byte(h.A)}, nil }

func (h *half) UnmarshalText(b []byte) error { h.A = int(b[0]) + 1; return nil }

func boardKind() savepoint.Kind[board] {
	return savepoint.Kind[board]{Name: "board", Strategy: savepoint.SnapshotOnly, Events: savepoint.Events[board]{"act": act{}}, Unrecorded: true}
}

// acts appends events.
func acts(what ...string) func(context.Context, *savepoint.Store[board], string) error {
	return func(ctx context.Context, s *savepoint.Store[board], id string) error {
		for _, w := range what {
			if _, err := s.Append(ctx, id, act{w}); err != nil {
				return err
			}
		}
		return nil
	}
}

type resign struct{}

func (resign) Apply(*board, savepoint.Meta) error { return nil }

func TestExercise_SeveralMachines(t *testing.T) {
	k := boardKind()
	k.Events["resign"] = resign{}
	for _, deleted := range []bool{false, true} {
		second := func(what string) string {
			return errorsOf(t, func(tb testing.TB) {
				savepointtest.Exercise(tb, k, func(ctx context.Context, s *savepoint.Store[board], id string) error {
					require.NoError(t, acts("", what, "", "")(ctx, s, "second"))
					_, err := s.Append(ctx, id, resign{})
					if deleted && err == nil {
						_, err = s.Delete(ctx, "second")
					}
					return err
				})
			})
		}
		assert.Empty(t, second("seats"))
		assert.Contains(t, second("random"), `machine "second": record 2: Apply of event "act" is not deterministic`)
	}
}

func TestExercise(t *testing.T) {
	var kept *board
	keep := func(ctx context.Context, s *savepoint.Store[board], id string) error {
		if err := acts("seats", "", "")(ctx, s, id); err != nil {
			return err
		}
		err := s.View(ctx, id, func(st *savepoint.State[board]) error { kept = &st.Value; return nil })
		kept.Seats["ann"]++
		return err
	}
	seeChanges := func(ctx context.Context, s *savepoint.Store[board], id string) error {
		calls, err := 0, acts("")(ctx, s, id)
		v := view.NewIncremental(s, func(b *board, _ string) int64 {
			if calls++; calls == 40 {
				b.N++
			}
			return b.N
		})
		for calls < 40 && err == nil {
			_, err = v.Load(ctx, id, "ann")
		}
		return err
	}
	for _, c := range []struct {
		name string
		play func(context.Context, *savepoint.Store[board], string) error
		want string
	}{
		{"good", acts("seats", "", "", "", ""), ""},
		{"a clock", acts("", "clock", "", ""), "not deterministic"},
		{"chance", acts("", "random"), "not deterministic"},
		{"the order of a map", acts("seats", "order"), "not deterministic"},
		{"a Check that changes", acts("", "check"), "Check of event act changed a state"},
		{"a pointer kept from View", keep, "replayed state differs"},
		{"a see that changes once", seeChanges, "the see function of a view changed a state"},
		{"an error", func(context.Context, *savepoint.Store[board], string) error { return errors.New("lost") }, "play: lost"},
		{"nothing played", acts(), "not found"},
	} {
		t.Run(c.name, func(t *testing.T) {
			text := errorsOf(t, func(t testing.TB) { savepointtest.Exercise(t, boardKind(), c.play) })
			if c.want == "" {
				assert.Empty(t, text)
			} else {
				assert.Contains(t, text, c.want)
			}
		})
	}
	k := boardKind()
	k.Timer = func(s *savepoint.State[board]) (time.Time, savepoint.Event[board]) {
		s.Value.N++
		return time.Time{}, nil
	}
	assert.Contains(t, errorsOf(t, func(t testing.TB) { savepointtest.Exercise(t, k, acts("")) }), "Timer changed a state")
	k = boardKind()
	k.Events["half"] = half{}
	assert.Contains(t, errorsOf(t, func(t testing.TB) { savepointtest.Exercise(t, k, acts("")) }), `did not append the events ["half"]`)
	assert.Contains(t, errorsOf(t, func(t testing.TB) {
		savepointtest.Exercise(t, k, func(ctx context.Context, s *savepoint.Store[board], id string) error {
			_, err := s.Append(ctx, id, half{1})
			return errors.Join(err, acts("")(ctx, s, id))
		})
	}), "changes in a round trip")
}

func TestReplay(t *testing.T) {
	path := filepath.Join(t.TempDir(), "games.db")
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	k := boardKind()
	k.Strategy = savepoint.Hybrid
	s, err := savepoint.Register(db, k)
	require.NoError(t, err)
	replay := func() string { return errorsOf(t, func(t testing.TB) { savepointtest.Replay(t, path, k) }) }
	assert.Contains(t, replay(), "in use")
	for _, id := range []string{"a", "b", "deleted"} {
		require.NoError(t, acts("seats", "", "")(t.Context(), s, id))
		_, err = s.Snapshot(t.Context(), id)
		require.NoError(t, err)
	}
	_, err = s.Delete(t.Context(), "deleted")
	require.NoError(t, err)
	require.NoError(t, db.Close())
	k.Retention.ArchiveAfter = time.Hour // Registering this needs an archive, so Replay supplies an empty one.
	assert.Empty(t, replay())
	k.Events["act"] = other{}
	text := replay()
	for _, id := range []string{`"a"`, `"b"`, `"deleted"`} {
		assert.Contains(t, text, id)
	}
	k = savepoint.Kind[board]{Name: "none"}
	assert.Contains(t, replay(), "no machine of kind")
	path += "x"
	assert.Contains(t, replay(), "no such file")
}

// other is act with a different effect.
type other struct{ What string }

func (other) Apply(b *board, _ savepoint.Meta) error { b.N += 2; return nil }

// TestReplay_ComparesNothing checks that Replay fails, naming the machines, if some have no stored
// state to compare with, even if others do. It does not fail for machines that an older version
// wrote, or once the application has loaded the machines and closed the file.
func TestReplay_ComparesNothing(t *testing.T) {
	path := filepath.Join(t.TempDir(), "games.db")
	k := boardKind()
	k.Strategy = savepoint.EventSourced
	open := func(path string) (*savepoint.DB, *savepoint.Store[board]) {
		db, err := savepoint.Open(path, nil)
		require.NoError(t, err)
		s, err := savepoint.Register(db, k)
		require.NoError(t, err)
		return db, s
	}
	db, s := open(path + ".open")
	require.NoError(t, acts("seats", "", "")(t.Context(), s, "closed"))
	require.NoError(t, db.Close())
	db, s = open(path + ".open")
	bridge.Of(db).SpendDigestBudget(k.Name)
	for _, id := range []string{"a", "b"} {
		require.NoError(t, acts("seats", "", "")(t.Context(), s, id))
	}
	b, err := os.ReadFile(path + ".open") // as after a crash
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(path, b, 0o600))
	require.NoError(t, db.Close())
	replay := func() string { return errorsOf(t, func(t testing.TB) { savepointtest.Replay(t, path, k) }) }
	text := replay()
	assert.Contains(t, text, "2 of the 3 machines")
	assert.Contains(t, text, `"a", "b"`)
	assert.NotContains(t, text, `"closed"`)

	now := k
	k.Version = savepoint.V(2, 0, 0)
	same := savepoint.StructMigration(func(b board) (board, error) { return b, nil })
	k.Migrations = []savepoint.Migration{{From: savepoint.V(1, 0, 0), To: k.Version, Up: same}}
	assert.Empty(t, replay())

	k = now
	db, s = open(path)
	require.NoError(t, s.Warm(t.Context(), "a", "b"))
	require.NoError(t, db.Close())
	assert.Empty(t, replay())
}

// A secret is omitted by its own encoding method.
type secret struct{ N int }

func (secret) MarshalText() ([]byte, error) { return []byte("?"), nil }
func (*secret) UnmarshalText([]byte) error  { return nil }

// A bag is encoded in map iteration order.
type bag map[byte]bool

func (b bag) MarshalBinary() ([]byte, error) { return slices.Collect(maps.Keys(b)), nil }

func (b *bag) UnmarshalBinary(items []byte) error {
	*b = bag{}
	for _, item := range items {
		(*b)[item] = true
	}
	return nil
}

type vault struct {
	Secret secret
	Extra  any
	Bag    bag
}

type filledVault struct {
	What string
	Bag  bag
}

func (e filledVault) Apply(v *vault, _ savepoint.Meta) error {
	switch v.Bag = e.Bag; e.What {
	case "secret":
		v.Secret.N = 7
	case "struct":
		v.Extra = act{}
	case "int":
		v.Extra = 7
	}
	return nil
}

func TestExercise_Losses(t *testing.T) {
	k := savepoint.Kind[vault]{Name: "vault", Events: savepoint.Events[vault]{"filled": filledVault{}}, Unrecorded: true,
		Timer: func(*savepoint.State[vault]) (time.Time, savepoint.Event[vault]) { return time.Time{}, nil }}
	full := bag{}
	for i := range byte(50) {
		full[i] = true
	}
	for what, want := range map[string]string{"secret": "vault.Secret.N", "struct": "savepoint.RegisterType", "int": ""} {
		text := errorsOf(t, func(t testing.TB) {
			savepointtest.Exercise(t, k, func(ctx context.Context, s *savepoint.Store[vault], id string) error {
				_, err := s.Append(ctx, id, filledVault{what, full})
				return err
			})
		})
		assert.Contains(t, text, want)
		assert.Equal(t, want == "", text == "", text)
	}
}
