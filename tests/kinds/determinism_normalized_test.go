package kinds_test

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/savepointtest"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// breaches maps the ways to break Kind.Normalized to what is reported about them.
var breaches = map[string]string{
	"share a slice":   "Deck shares memory",
	"share a pointer": "B is the same pointer as A",
	"set a zone":      "At is a time that is not in UTC",
	"store an int":    "Any holds a int",
}

// breakPromise appends an event that breaks Kind.Normalized. If the event happens to be in the
// sample, it may be rejected.
func breakPromise(t *testing.T, s *savepoint.Store[quarry], do string) {
	t.Helper()
	ack := s.Go(context.Background(), "q", quarried{Do: do})
	require.NoError(t, s.DB().Flush(context.Background()))
	if err := ack.Err(); err != nil {
		require.ErrorIs(t, err, savepoint.ErrBadEvent)
	}
}

// warmUpQuarry uses up the first events of a process, which are all checked, on another machine.
func warmUpQuarry(t *testing.T, s *savepoint.Store[quarry]) {
	t.Helper()
	for range 20 {
		_, err := s.Append(t.Context(), "warm-up", quarried{})
		require.NoError(t, err)
	}
}

func TestNormalized_SkipsWalks(t *testing.T) {
	for name, c := range map[string]struct {
		size            int
		declared, skips bool
	}{
		"declared":   {largeQuarry, true, true},
		"undeclared": {largeQuarry, false, false},
		"small":      {100, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			dbtest.Bubble(t, func(t *testing.T, _ context.Context) {
				k := quarryKind(c.size)
				k.Normalized, k.Strategy = c.declared, savepoint.EventSourced
				s := openQuarry(t, savepoint.Memory, nil, k)
				dig(t, s, 20, quarried{})
				live := increaseOf(&quarryPasses, func() { dig(t, s, 300, quarried{}) })
				bridge.Of(s.DB()).EvictAll()
				replay := increaseOf(&quarryPasses, func() { loadQuarry(t, s) })
				assert.Equal(t, c.skips, live < 300, "%d passes", live)
				assert.Equal(t, c.skips, replay < 300, "%d passes in a replay", replay)
				assert.Zero(t, s.DB().Stats().NotNormalized)
			})
		})
	}
}

// A false declaration is reported before the state is stored, and ignored from then on.
func TestNormalized_FalseIsReported(t *testing.T) {
	for do, want := range breaches {
		for _, strategy := range dbtest.Strategies {
			for _, size := range []int{100, largeQuarry} {
				t.Run(fmt.Sprint(do, ",", strategy, ",", size), func(t *testing.T) {
					long.OneIn(t, 4)
					db, logged := openLogged(t)
					k := quarryKind(size)
					k.Strategy = strategy
					s, err := savepoint.Register(db, k)
					require.NoError(t, err)
					dig(t, s, 20, quarried{})
					breakPromise(t, s, do)
					_, err = s.Snapshot(t.Context(), "q")
					require.NoError(t, err)
					assert.EqualValues(t, 1, db.Stats().NotNormalized)
					assert.Zero(t, db.Stats().Mutations)
					assert.Contains(t, fmt.Sprint(db.Health().Reasons), want)

					before := loadQuarry(t, s)
					dig(t, s, 1, quarried{})
					after := loadQuarry(t, s)
					assert.Equal(t, []any{before.Digs + 1, before.Hand, before.B}, []any{after.Digs, after.Hand, after.B}, "it was normalized")
					_, err = s.Append(t.Context(), "q", quarried{Do: "share a pointer"})
					assert.ErrorIs(t, err, savepoint.ErrBadEvent)
					log := logged()
					assert.Equal(t, 1, strings.Count(log, "Kind.Normalized is ignored"))
					assert.Contains(t, log, want)
				})
			}
		}
	}
}

// A process that is killed before the next check leaves records that load as they were
// acknowledged, whether or not the next process has the declaration.
func TestNormalized_FalseAndKilled(t *testing.T) {
	for do := range breaches {
		t.Run(do, func(t *testing.T) {
			long.Sample(t, do == "share a pointer")
			path, k := filepath.Join(t.TempDir(), "game.db"), quarryKind(largeQuarry)
			s := openQuarry(t, path, nil, k)
			dig(t, s, 20, quarried{})
			breakPromise(t, s, do)
			dig(t, s, 20, quarried{})
			for _, k.Normalized = range []bool{true, false} {
				next := openQuarry(t, dbfile.Copied(t, path), nil, k)
				assert.Equal(t, loadQuarry(t, s), loadQuarry(t, next))
				dig(t, next, 20, quarried{})
				if s.DB().Stats().NotNormalized == 0 { // It is unless a sample has caught the event.
					assert.Equal(t, k.Normalized, next.DB().Stats().NotNormalized == 1)
				}
				verifyQuarry(t, next)
			}
		})
	}
}

// A load does not keep more than a mebibyte of records in memory, but it must not replace them with
// a state that encoding changes.
func TestNormalized_FalseAndLongTail(t *testing.T) {
	long.Sweep(t)
	path, k := filepath.Join(t.TempDir(), "game.db"), quarryKind(largeQuarry)
	k.Snapshot.Events = -1
	s := openQuarry(t, path, nil, k)
	dig(t, s, 20, quarried{})
	dig(t, s, 1, quarried{Do: strings.Repeat("x", 1<<20-10<<10)})
	dig(t, s, 1, quarried{})
	breakPromise(t, s, "set a zone")
	dig(t, s, 4, quarried{Do: strings.Repeat("x", 6<<10)})

	next := openQuarry(t, dbfile.Copied(t, path), nil, k)
	_, err := next.Snapshot(t.Context(), "q")
	require.NoError(t, err)
	assert.Equal(t, loadQuarry(t, s).Digs, loadQuarry(t, next).Digs)
	verifyQuarry(t, next)
}

// A snapshot normalizes the state. The next process, which trusts the declaration again, must write
// records that do the same in a replay from an earlier snapshot.
func TestNormalized_FalseAndClosed(t *testing.T) {
	path := filepath.Join(t.TempDir(), "game.db")
	s := openQuarry(t, path, nil, quarryKind(largeQuarry))
	dig(t, s, 20, quarried{})
	breakPromise(t, s, "set a zone")
	require.NoError(t, s.DB().Close())

	s = openQuarry(t, path, nil, quarryKind(largeQuarry))
	warmUpQuarry(t, s)
	dig(t, s, 5, quarried{})
	verifyQuarry(t, s)
}

// A state between two checks may change when it is encoded, so it does not become the base of a
// log.
func TestNormalized_FalseAndCompacted(t *testing.T) {
	s := openQuarry(t, filepath.Join(t.TempDir(), "game.db"), nil, quarryKind(largeQuarry))
	dig(t, s, 20, quarried{})
	snapshot, err := s.Snapshot(t.Context(), "q")
	require.NoError(t, err)
	dig(t, s, 1, quarried{})
	breakPromise(t, s, "set a zone")
	dig(t, s, 3, quarried{})
	want := loadQuarry(t, s)

	rep, err := s.Compact(t.Context(), "q", savepoint.AtSeq(snapshot.Seq+3))
	require.NoError(t, err)
	assert.GreaterOrEqual(t, rep.Base, snapshot.Seq)
	assert.EqualValues(t, 1, s.DB().Stats().NotNormalized)
	assert.Equal(t, want, loadQuarry(t, s))
	verifyQuarry(t, s)
}

// Whatever mixture of false declarations, snapshots, evictions and processes a log has seen,
// replays agree with the live state and with every snapshot.
func TestNormalized_LiveEqualsReplay(t *testing.T) {
	seed := long.Seed(t)
	dos := []string{"share a slice", "share a pointer", "set a zone", "store an int", "clean up"}
	for round := range uint64(long.N(t, long.Pick(4, 12), 200)) {
		rng, store := rand.New(rand.NewPCG(seed, round)), memory.New()
		for range 4 {
			k := quarryKind(20_000)
			k.Normalized, k.Snapshot.Keep = rng.IntN(5) > 0, -1
			k.Strategy = []savepoint.Strategy{savepoint.Hybrid, savepoint.EventSourced, savepoint.Versioned}[round%3]
			s := openQuarry(t, "shared", &savepoint.Options{Engine: store.Share(), Shared: true}, k)
			warmUpQuarry(t, s)
			var err error
			for range 10 {
				switch dig(t, s, 1+rng.IntN(3), quarried{}); rng.IntN(8) {
				case 0:
					bridge.Of(s.DB()).EvictAll()
				case 1:
					assert.Error(t, s.Go(t.Context(), "q", quarried{Do: "fail Apply"}).Err())
				case 2:
					_, err = s.Snapshot(t.Context(), "q")
					require.NoError(t, err)
				default:
					breakPromise(t, s, dos[rng.IntN(len(dos))])
				}
			}
			if rng.IntN(2) == 0 {
				_, err = s.Snapshot(t.Context(), "q")
				require.NoError(t, err)
			}
			verifyQuarry(t, s)
			assert.Zero(t, s.DB().Stats().Mutations)
		}
	}
}

// Spare capacity is not stored, so slices that share it in memory do not in a replay. The replay
// wins.
func TestNormalized_FalseByCapacity(t *testing.T) {
	s := openQuarry(t, savepoint.Memory, nil, quarryKind(largeQuarry))
	for range 20 {
		dig(t, s, 1, quarried{Do: "add capacity"})
		_, err := s.Snapshot(t.Context(), "q")
		require.NoError(t, err)
	}
	dig(t, s, 1, quarried{Do: "share spare capacity"})
	if s.DB().Stats().NotNormalized > 0 {
		t.Skip("the event was in the sample")
	}
	_, err := s.Snapshot(t.Context(), "q")
	require.NoError(t, err)
	bridge.Of(s.DB()).EvictAll()
	assert.Equal(t, []int{20, 0}, loadQuarry(t, s).Hand)
	assert.EqualValues(t, 1, s.DB().Stats().NotNormalized)
	assert.Zero(t, s.DB().Stats().Mutations)
}

// A state that cannot be encoded is never stored, and an event can repair it.
func TestNormalized_FalseAndUnencodable(t *testing.T) {
	k := quarryKind(largeQuarry)
	k.Strategy = savepoint.EventSourced
	s := openQuarry(t, savepoint.Memory, nil, k)
	dig(t, s, 20, quarried{})
	breakPromise(t, s, "store a channel")
	if s.DB().Stats().NotNormalized > 0 {
		t.Skip("the event was in the sample")
	}
	_, err := s.Snapshot(t.Context(), "q")
	require.Error(t, err)
	dbtest.AssertError(t, s.Go(t.Context(), "q", quarried{}).Err(), savepoint.ErrBadEvent, "Any holds a chan int")
	dig(t, s, 1, quarried{Do: "clean up"})
	bridge.Of(s.DB()).EvictAll()
	assert.Equal(t, 22, loadQuarry(t, s).Digs)
}

// failures collects the errors of a helper of package savepointtest.
type failures struct {
	testing.TB
	text string
}

func (f *failures) Errorf(format string, args ...any) { f.text += fmt.Sprintf(format, args...) }

// Package savepointtest finds a breach on a large state even if the next event hides it.
func TestNormalized_Savepointtest(t *testing.T) {
	k, do := quarryKind(largeQuarry), ""
	play := func(_ context.Context, s *savepoint.Store[quarry], id string) error {
		for i := range 80 {
			if _, err := s.Append(t.Context(), id, quarried{Do: map[int]string{72: do, 73: "clean up"}[i]}); err != nil {
				return err
			}
		}
		return nil
	}
	savepointtest.Exercise(t, k, play)

	do = "set a zone"
	const want = "Apply of event quarried leaves a quarry that is not normalized"
	f := &failures{TB: t}
	savepointtest.Exercise(f, k, play)
	assert.Contains(t, f.text, want)

	path := filepath.Join(t.TempDir(), "game.db")
	s := openQuarry(t, path, nil, k)
	require.NoError(t, play(t.Context(), s, "q"))
	require.NoError(t, s.DB().Close())
	f = &failures{TB: t}
	savepointtest.Replay(f, path, k)
	assert.Contains(t, f.text, want)
}

type docCounted struct{}

func (docCounted) Apply(*savepoint.Doc, savepoint.Meta) error { return nil }

// A walk would turn the int that the test plants in the state into an int64.
func TestNormalized_DocumentEventsNeedNoWalk(t *testing.T) {
	k := document.Kind("doc")
	k.Unrecorded = true
	k.Events["counted"] = docCounted{}
	s, err := savepoint.Register(dbtest.Open(t, savepoint.Memory, nil), k)
	require.NoError(t, err)
	_, err = s.Update(t.Context(), "d", func(m *savepoint.Machine[savepoint.Doc]) error {
		require.NoError(t, m.Append(document.Update{Set: map[string]any{"n": 1}}))
		(*m.State())["n"] = 1
		require.NoError(t, m.Append(document.Update{}))
		assert.IsType(t, 1, (*m.State())["n"])
		require.NoError(t, m.Append(docCounted{}))
		assert.IsType(t, int64(1), (*m.State())["n"])
		return nil
	})
	require.NoError(t, err)
}

// An import skips the walks that the original skipped, so a false declaration neither rejects an
// acknowledged event nor changes its effect.
func TestNormalized_FalseAndImported(t *testing.T) {
	for do := range breaches {
		t.Run(do, func(t *testing.T) {
			long.Sample(t, do == "share a slice")
			dir, k := t.TempDir(), quarryKind(largeQuarry)
			original, imported := filepath.Join(dir, "original.db"), filepath.Join(dir, "imported.db")
			s := openQuarry(t, original, nil, k)
			dig(t, s, 20, quarried{})
			breakPromise(t, s, do)
			dig(t, s, 20, quarried{})
			want := loadQuarry(t, s)
			require.NoError(t, s.DB().Close())

			var lines, out bytes.Buffer
			require.Zero(t, cli.Run(t.Context(), []string{"export", original}, nil, &lines, &out, cli.Kind(k)), "%s", &out)
			require.Zero(t, cli.Run(t.Context(), []string{"import", imported}, &lines, &out, &out, cli.Kind(k)), "%s", &out)
			s = openQuarry(t, imported, nil, k)
			assert.Equal(t, want, loadQuarry(t, s))
			verifyQuarry(t, s)
		})
	}
}

// gambled is an event whose Apply is not deterministic.
type gambled struct{}

func (gambled) Apply(q *quarry, _ savepoint.Meta) error {
	q.Hand = []int{int(quarryApplies.Add(1))}
	return nil
}

// The state after a nondeterministic event is stored. Later events must not depend on what that
// encoding changes.
func TestNormalized_FalseAndNondeterministic(t *testing.T) {
	k := quarryKind(20_000)
	k.Events["gambled"], k.Strategy = gambled{}, savepoint.EventSourced
	s := openQuarry(t, savepoint.Memory, nil, k)
	gamble := func(n int) {
		for range n {
			_, err := s.Append(t.Context(), "q", gambled{})
			require.NoError(t, err)
		}
	}
	dig(t, s, 20, quarried{})
	gamble(20)
	breakPromise(t, s, "set a zone")
	gamble(1)
	dig(t, s, 1, quarried{})
	live := loadQuarry(t, s).Digs
	bridge.Of(s.DB()).EvictAll()
	assert.Equal(t, live, loadQuarry(t, s).Digs)
}

// An import writes each record separately, so it has reasons to encode the state where the original
// had none, such as in the middle of an Update.
func TestNormalized_FalseAndImportedInParts(t *testing.T) {
	for name, c := range map[string]struct{ snapshotEvery, eventBytes int }{
		"snapshot":  {7, 0},
		"long tail": {-1, 20_000},
	} {
		t.Run(name, func(t *testing.T) {
			dir, k := t.TempDir(), quarryKind(20_000)
			k.Snapshot.Events = c.snapshotEvery
			original, imported := filepath.Join(dir, "original.db"), filepath.Join(dir, "imported.db")
			s := openQuarry(t, original, nil, k)
			for range 20 {
				_, err := s.Update(t.Context(), "q", func(m *savepoint.Machine[quarry]) error { return m.Append(quarried{}) })
				require.NoError(t, err)
			}
			_, err := s.Update(t.Context(), "q", func(m *savepoint.Machine[quarry]) error {
				require.NoError(t, m.Append(quarried{Do: "set a zone"}))
				for range 10 {
					require.NoError(t, m.Append(quarried{Do: strings.Repeat("x", c.eventBytes)}))
				}
				return m.Append(quarried{Do: "clean up"})
			})
			require.NoError(t, err)
			want := loadQuarry(t, s).Digs
			require.NoError(t, s.DB().Close())

			var lines, out bytes.Buffer
			require.Zero(t, cli.Run(t.Context(), []string{"export", original}, nil, &lines, &out, cli.Kind(k)), "%s", &out)
			require.Zero(t, cli.Run(t.Context(), []string{"import", imported}, &lines, &out, &out, cli.Kind(k)), "%s", &out)
			s = openQuarry(t, imported, nil, k)
			assert.Equal(t, want, loadQuarry(t, s).Digs)
			verifyQuarry(t, s)
		})
	}
}
