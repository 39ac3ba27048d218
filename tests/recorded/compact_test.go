//go:build slow

package recorded_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// onEngine runs a release on e, with a snapshot after every ten records and no background reads.
func onEngine(e engine.Engine) change {
	return func(r *release) {
		r.options.Engine = e
		r.options.NoVerify = true
		r.kind.Snapshot = savepoint.SnapshotPolicy{Events: 10, Keep: -1, OnClose: savepoint.Off}
	}
}

// eachItem returns a fault that passes each record and snapshot that is read through fn.
func eachItem(fn func(*engine.Item)) faulty.Fault {
	return faulty.Fault{Load: func(c faulty.Load) (engine.Head, error) {
		yield := c.Yield
		c.Yield = func(it engine.Item) error {
			fn(&it)
			return yield(it)
		}
		return c.Run()
	}}
}

func TestCompact_ReadsUpToTheNextSnapshot(t *testing.T) {
	for name, option := range map[string]change{"recorded": func(*release) {}, "unrecorded": unrecorded} {
		e := faulty.New(faulty.KeepOpen())
		s := newStudio(t).deploy(0, onEngine(e), option).join().roll(60)
		var last atomic.Uint64
		heal := e.Inject(eachItem(func(it *engine.Item) {
			if it.Part != engine.PartSnapshot {
				last.Store(max(last.Load(), it.Seq))
			}
		}))
		before := applied.Load()
		rep, err := s.Compact(t.Context(), "g", savepoint.AtSeq(15))
		require.NoError(t, err, name)
		require.Equal(t, 15, rep.Records, name)
		require.Empty(t, rep.StoppedShort, name)
		require.EqualValues(t, 20, last.Load(), name)
		require.Equal(t, name == "recorded", applied.Load() == before, "%s: whether no Apply has run", name)
		heal()
		s.requireReplay(15).requireVerified().stop()
	}
}

// After a rollback, the older release lacks a field and an event of these records.
func TestCompact_ReachesEveryPointAfterARollback(t *testing.T) {
	s := deployStudio(t).deploy(0).join().roll(1)
	newer := rollbackPlay(s, rollbackKind(1), rollbackRolled{}, rollbackCheered{}, rollbackRolled{})
	rollbackTo(s)
	require.NoError(t, newer.DB().Close())
	s.deploy(0).roll(2)
	s.revertTo(savepoint.AtSeq(5))
	last := dbtest.Load(t, s.roll(1).Store, "g").Seq
	for to := uint64(1); to <= last; to++ {
		rep, err := s.Compact(t.Context(), "g", savepoint.AtSeq(to))
		require.NoError(t, err)
		require.Equal(t, to, rep.Base)
		s.requireReplay(to).requireVerified()
	}
}

func TestCompact_SaysWhyItStopsShort(t *testing.T) {
	var log bytes.Buffer
	e := faulty.New(faulty.KeepOpen())
	limited := func(r *release) {
		r.options.Logger = slog.New(slog.NewTextHandler(&log, nil))
		r.kind.Retention = savepoint.RetentionPolicy{MaxRecords: 5}
	}
	s := newStudio(t).deploy(0, onEngine(e), unrecorded).join().roll(18).deploy(1, onEngine(e), unrecorded, limited)
	rep, err := s.Compact(t.Context(), "g", savepoint.AtSeq(15))
	require.NoError(t, err)
	require.EqualValues(t, 10, rep.Base)
	require.Contains(t, rep.StoppedShort, "records 11 to 15 were kept")
	require.Contains(t, rep.StoppedShort, "the rules have changed")

	all, err := s.DB().Retain(t.Context())
	require.NoError(t, err)
	require.Empty(t, all.Failed)
	require.Equal(t, []string{`dice "g": ` + rep.StoppedShort}, all.StoppedShort)
	s.stop()
	require.Equal(t, 2, bytes.Count(log.Bytes(), []byte("records 11 to 15 were kept")))
}

// Wherever one value is corrupt, a compaction to record 15 either refuses, or leaves every later state
// as readable as it was. It refuses if the corruption is in what it removes or what confirms its base.
func TestCompact_Corruption(t *testing.T) {
	long.Sweep(t)
	const base = 15
	type place struct {
		snapshot bool
		seq      uint64
	}
	places := []place{{true, 0}, {true, 10}, {true, 20}, {true, 30}}
	for _, seq := range []uint64{1, 7, 10, 11, 15, 16, 20, 21, 30, 34} {
		places = append(places, place{false, seq})
	}
	// The engine has no checksums. The last bytes of a record are its event, and those before its delta.
	for _, fromEnd := range []int{1, 12} {
		for name, option := range map[string]change{"recorded": func(*release) {}, "unrecorded": unrecorded} {
			for _, p := range places {
				what := fmt.Sprintf("%s, %+v, byte -%d", name, p, fromEnd)
				e := faulty.New(faulty.KeepOpen())
				s := newStudio(t).deploy(0, onEngine(e), option).join().roll(32).deploy(0, onEngine(e), option)
				e.Inject(eachItem(func(it *engine.Item) {
					if (it.Part == engine.PartSnapshot) == p.snapshot && it.Seq == p.seq {
						it.Bytes = slices.Clone(it.Bytes)
						it.Bytes[len(it.Bytes)-fromEnd] ^= 1
					}
				}))
				readable := func() (seqs []uint64) {
					for seq := uint64(base); seq <= 34; seq++ {
						st, err := s.At(t.Context(), "g", savepoint.AtSeq(seq))
						if err == nil && fmt.Sprint(st.Value) == fmt.Sprint(s.seen[seq]) {
							seqs = append(seqs, seq)
						}
					}
					return seqs
				}
				before := readable()
				rep, err := s.Compact(t.Context(), "g", savepoint.AtSeq(base))
				require.Equal(t, before, readable(), what)
				if p.seq <= 20 {
					require.Error(t, err, what)
					require.Zero(t, rep.Records, what)
				} else if name == "recorded" || !p.snapshot {
					dbtest.Must(t)(rep, err)
					require.Equal(t, base, rep.Records, what)
				}
				s.stop()
			}
		}
	}
}
