//go:build slow

package operations_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/mirror"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// briefOutage makes an engine unavailable once, at the nth chance. The start of a Load is a chance,
// and so is each item that it delivers.
type briefOutage struct{ n, chances int }

func (o *briefOutage) strikes() bool { o.chances++; return o.chances == o.n }

func (o *briefOutage) load(c faulty.Load) (engine.Head, error) {
	if o.strikes() {
		return engine.Head{}, savepoint.ErrUnavailable
	}
	yield := c.Yield
	c.Yield = func(it engine.Item) error {
		if o.strikes() {
			return savepoint.ErrUnavailable
		}
		return yield(it)
	}
	return c.Run()
}

// corruptFrom makes the event with the given seq corrupt, and the snapshots from there on.
func corruptFrom(seq uint64) faulty.Fault {
	return faulty.ChangeItems(func(machine string, it *engine.Item) bool {
		if (it.Part == engine.PartSnapshot && it.Seq >= seq) || (it.Part != engine.PartSnapshot && it.Seq == seq) {
			it.Bytes, it.Err = nil, &engine.Damage{Machine: machine, Part: "value", Seq: it.Seq, Why: errors.New("a bit has flipped")}
		}
		return false
	})
}

// downMirror is a mirror that cannot be read. That is no outage of the database.
type downMirror struct{ mirror.Mirror }

func (downMirror) Get(context.Context, string) ([]byte, error) { return nil, savepoint.ErrUnavailable }

// TestOutage_SameResult interrupts a call at every read that it makes. The call must then fail with
// ErrUnavailable, or have the same result as without the outage.
func TestOutage_SameResult(t *testing.T) {
	t.Parallel()
	type store = *savepoint.Store[tally.State]
	recovery := func(o savepoint.RecoverOptions) func(store) (string, error) {
		return func(s store) (string, error) {
			rep, err := s.Recover(t.Context(), "g", o)
			return fmt.Sprint(rep.Status, rep.Seq, rep.LostFrom, rep.TakenBack), err
		}
	}
	for name, test := range map[string]struct {
		corrupt  uint64 // see corruptFrom
		mirrored bool
		call     func(store) (string, error)
	}{
		"valid prefix":       {6, false, recovery(savepoint.RecoverOptions{Partial: true, TakeBack: true})},
		"before the error":   {6, false, recovery(savepoint.RecoverOptions{To: savepoint.BeforeError()})},
		"keys":               {0, false, recovery(savepoint.RecoverOptions{To: savepoint.AtSeq(2)})},
		"mirror":             {1, true, recovery(savepoint.RecoverOptions{Partial: true, TakeBack: true})},
		"latest in a mirror": {1, true, recovery(savepoint.RecoverOptions{To: savepoint.AtSeq(3), Partial: true})},
		"load from a mirror": {1, true, func(s store) (string, error) {
			_, err := s.Load(t.Context(), "g")
			return "", err
		}},
		"verify": {0, false, func(s store) (string, error) {
			rep, err := s.Verify(t.Context(), "g")
			return fmt.Sprint(rep), err
		}},
	} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "load from a mirror")
			run := func(outage *briefOutage) (result string, err error) {
				k := tally.Kind("tally", savepoint.Hybrid, savepoint.SnapshotPolicy{Events: 2, Every: -1, OnClose: savepoint.Off})
				o := savepoint.Options{NoVerify: true, NoRecoverAll: true, Logger: slog.New(slog.DiscardHandler)}
				if test.mirrored {
					o.Mirrors = []mirror.Mirror{downMirror{mirror.Memory(1 << 20)}, mirror.Memory(1 << 20)}
				}
				stored := memory.New()
				db, s := tally.OpenFaulty(t, faulty.Wrap(stored, faulty.KeepOpen()), o, k)
				for i := range 6 {
					_, err := s.Append(t.Context(), "g", tally.Added{}, savepoint.Key(fmt.Sprint(i)))
					require.NoError(t, err)
				}
				require.NoError(t, db.Close())

				f := faulty.Wrap(stored)
				db, s = tally.OpenFaulty(t, f, o, k)
				defer db.Close()
				f.Inject(corruptFrom(test.corrupt))
				heal := f.Inject(faulty.Fault{Load: outage.load})
				result, err = test.call(s)
				heal()
				retry, _ := s.Append(t.Context(), "g", tally.Added{}, savepoint.Key("5"))
				return fmt.Sprintf("%s, error %v, repeated %v", result, err, retry.Repeated), err
			}
			var none briefOutage
			want, err := run(&none)
			require.NotErrorIs(t, err, savepoint.ErrUnavailable)
			require.Positive(t, none.chances)
			for n := 1; n <= none.chances; n++ {
				if got, err := run(&briefOutage{n: n}); errors.Is(err, savepoint.ErrUnavailable) {
					assert.NotErrorIs(t, err, savepoint.ErrCorrupt, "outage %d", n)
				} else {
					assert.Equal(t, want, got, "outage %d", n)
				}
			}
		})
	}
}

// flakyKeys is a key store whose next Get fails if fail is set.
type flakyKeys struct {
	keystore.Store
	fail atomic.Bool
}

func (k *flakyKeys) Get(ctx context.Context, name string) ([]byte, error) {
	if k.fail.Swap(false) {
		return nil, errors.New("connection refused")
	}
	return k.Store.Get(ctx, name)
}

// TestRecover_KeyStoreOutage checks that a key store that fails once does not make Recover fall
// back to an earlier state.
func TestRecover_KeyStoreOutage(t *testing.T) {
	t.Parallel()
	keys, stored, k := &flakyKeys{Store: keystore.Dir(t.TempDir())}, memory.New(), tally.Plain()
	k.Erasable = true
	o := savepoint.Options{KeyStore: keys, NoVerify: true, NoRecoverAll: true}
	db, s := tally.OpenFaulty(t, faulty.Wrap(stored, faulty.KeepOpen()), o, k)
	tally.Add(t, s, "g", 5)
	require.NoError(t, db.Close())

	db, s = tally.OpenFaulty(t, faulty.Wrap(stored), o, k)
	defer db.Close()
	keys.fail.Store(true)
	_, err := s.Recover(t.Context(), "g", savepoint.RecoverOptions{Else: []savepoint.Point{savepoint.AtSeq(1)}})
	assert.ErrorIs(t, err, keystore.ErrNoKey)
	st, err := s.Load(t.Context(), "g")
	require.NoError(t, err)
	assert.Equal(t, 5, st.Value.Count)
}
