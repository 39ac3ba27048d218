package peer

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/vmihailenco/msgpack/v5"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/bench/extended/workload"
)

// eachByHand runs fn for each hand-written peer. open opens its store, always in the same
// directory.
func eachByHand(t *testing.T, load *workload.Load, fn func(t *testing.T, open func() *handStore)) {
	peers, err := Find("pebble-by-hand", "sqlite-by-hand")
	require.NoError(t, err)
	for _, p := range peers {
		t.Run(p.Name, func(t *testing.T) {
			dir := t.TempDir()
			fn(t, func() *handStore {
				s, err := p.Open(dir, load)
				require.NoError(t, err)
				return s.(*handStore)
			})
		})
	}
}

// playAll appends the first events of every machine.
func playAll(t *testing.T, s Store, load *workload.Load, events uint64) {
	var as []*Append
	for m := range load.Machines() {
		for seq := range events {
			as = append(as, &Append{Number: m, Seq: seq + 1})
		}
	}
	require.NoError(t, s.Batch(as))
	for _, a := range as {
		require.NoError(t, a.Err)
	}
}

func TestByHand_ForgetsFinishedGames(t *testing.T) {
	load, err := workload.Steady(3)
	require.NoError(t, err)
	eachByHand(t, load, func(t *testing.T, open func() *handStore) {
		s := open()
		defer s.Close()
		playAll(t, s, load, 30) // into each machine's second game
		var kept []*handGame
		for _, g := range s.games.Range {
			kept = append(kept, g.(*handGame))
		}
		require.ElementsMatch(t, s.current, kept)
		stored, err := s.Count()
		require.NoError(t, err)
		require.EqualValues(t, 90, stored)
	})
}

func TestByHand_LoadsFromSnapshotAndEvents(t *testing.T) {
	const events = 2*defaultSnapshotEvents + 7
	for _, payload := range []string{"games", "random"} {
		load, err := workload.New(payload, 4, events)
		require.NoError(t, err)
		eachByHand(t, load, func(t *testing.T, open func() *handStore) {
			before := open()
			playAll(t, before, load, events)
			require.NoError(t, before.Close())

			s := open()
			defer s.Close()
			for _, want := range before.current {
				seq, _, err := s.log.snapshot(want.id)
				require.NoError(t, err)
				require.Equal(t, want.seq/defaultSnapshotEvents*defaultSnapshotEvents, seq)
				got := s.game(want.id)
				require.NoError(t, s.load(got))
				require.Equal(t, want.seq, got.seq)
				require.Equal(t, marshal(t, want.state), marshal(t, got.state))
			}
			require.EqualValues(t, events, before.current[0].seq)
		})
	}
}

func marshal(t *testing.T, v any) []byte {
	b, err := msgpack.Marshal(v)
	require.NoError(t, err)
	return b
}

// failingLog rejects every append.
type failingLog struct{ gameLog }

var errAppend = errors.New("append failed")

func (failingLog) append(logRow) error { return errAppend }

func TestByHand_FailedMoveChangesNothing(t *testing.T) {
	load, err := workload.New("games", 1, 10)
	require.NoError(t, err)
	eachByHand(t, load, func(t *testing.T, open func() *handStore) {
		s := open()
		defer s.Close()
		playAll(t, s, load, 2)
		require.Error(t, append1(s, &Append{Number: 0, Seq: 2}), "Check rejects a seat that is taken")

		log := s.log
		s.log = failingLog{log}
		require.ErrorIs(t, append1(s, &Append{Number: 0, Seq: 3}), errAppend)
		s.log = log
		require.NoError(t, append1(s, &Append{Number: 0, Seq: 3}), "the seat is still free")
		n, err := s.Count()
		require.NoError(t, err)
		require.EqualValues(t, 3, n)
	})
}

func TestByHand_SnapshotsAtTheDefaultInterval(t *testing.T) {
	db, err := savepoint.Open(":memory:", nil)
	require.NoError(t, err)
	defer db.Close()
	store, err := savepoint.Register(db, workload.GameKind())
	require.NoError(t, err)
	list, err := workload.Play(0, defaultSnapshotEvents)
	require.NoError(t, err)
	for _, event := range list {
		_, err := store.Append(t.Context(), "g", event)
		require.NoError(t, err)
	}
	var seqs []uint64
	for info, err := range store.Snapshots(t.Context(), "g", savepoint.SnapshotRange{}) {
		require.NoError(t, err)
		seqs = append(seqs, info.Seq)
	}
	require.Equal(t, []uint64{0, defaultSnapshotEvents}, seqs)
}
