package removal_test

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// recordedDarts is like countedDarts, but records its moves.
func recordedDarts(minor uint16, rule savepoint.Event[darts]) savepoint.Kind[darts] {
	k := countedDarts(minor, rule)
	k.Recorded, k.Unrecorded = true, false
	return k
}

func recomputedSeqs(t *testing.T, s *savepoint.Store[darts]) (seqs []uint64) {
	for _, info := range recomputed(t, s) {
		seqs = append(seqs, info.Seq)
	}
	return seqs
}

// TestUnarchive_SnapshotsOfRecordedMoves restores a game under another rule, which must not matter.
func TestUnarchive_SnapshotsOfRecordedMoves(t *testing.T) {
	club := newDartsClub(t)
	club.serve(t, recordedDarts(0, countedThrow{}), func(s *savepoint.Store[darts]) {
		club.play(t, s, 1500, countedThrow{Who: "Bert"})
		dbtest.Must(t)(s.Append(t.Context(), "g", countedThrow{}, savepoint.Key("once")))
		club.play(t, s, 1799, countedThrow{Last: true})
		compactDarts(t, s, "g", 3300)
	})
	club.serve(t, recordedDarts(1, longLegThrow{}), func(s *savepoint.Store[darts]) {
		assert.Zero(t, appliedBy(func() {
			dbtest.Must(t)(s.Unarchive(t.Context(), "g"))
			require.ElementsMatch(t, []uint64{1024, 2048, 3072}, recomputedSeqs(t, s))
			for _, seq := range []uint64{1024, 1100, 2048, 3000, 3072, 3299} {
				game := dartsAt(t, s, seq)
				assert.EqualValues(t, seq, game.Score)
				assert.EqualValues(t, seq, game.Leg)
			}
		}))
		for _, info := range recomputed(t, s) {
			assert.Equal(t, savepoint.V(1, 0, 0), info.Version)
		}
	})
	club.serve(t, recordedDarts(0, countedThrow{}), func(s *savepoint.Store[darts]) {
		dbtest.Verified(t, s, "g")
		require.NoError(t, forgetThrower(t, s, "g"))
		assert.Equal(t, "erased has 2048", dartsAt(t, s, 2048).Status)
		dbtest.Verified(t, s, "g")
	})
}

// TestUnarchive_SnapshotsOfMixedMoves restores a game whose kind has begun or ceased to record.
func TestUnarchive_SnapshotsOfMixedMoves(t *testing.T) {
	recorded, unrecorded := recordedDarts(0, countedThrow{}), countedDarts(0, countedThrow{})
	for _, kinds := range [][]savepoint.Kind[darts]{{unrecorded, recorded}, {recorded, unrecorded}} {
		t.Run(fmt.Sprint("ends recorded=", kinds[1].Recorded), func(t *testing.T) {
			club := newDartsClub(t)
			for _, k := range kinds {
				club.serve(t, k, func(s *savepoint.Store[darts]) { club.play(t, s, 1100, countedThrow{}) })
			}
			club.serve(t, kinds[1], func(s *savepoint.Store[darts]) {
				compactDarts(t, s, "g", 2200)
				dbtest.Must(t)(s.Unarchive(t.Context(), "g"))
				require.ElementsMatch(t, []uint64{1024, 2048}, recomputedSeqs(t, s))
				for _, seq := range []uint64{1024, 1101, 2048, 2199} {
					assert.EqualValues(t, seq, dartsAt(t, s, seq).Score)
				}
				dbtest.Verified(t, s, "g")
			})
		})
	}
}

// BenchmarkAt_Unarchived seeks in a recorded game of 50,000 moves, before it is archived and after
// it has come back.
func BenchmarkAt_Unarchived(b *testing.B) {
	const moves = 50_000
	ctx := b.Context()
	db, err := savepoint.Open(filepath.Join(b.TempDir(), "darts.db"), &savepoint.Options{Archive: archive.Dir(b.TempDir()), NoVerify: true})
	require.NoError(b, err)
	defer db.Close()
	k := dartsKind(0, throw{})
	k.Recorded, k.Unrecorded = true, false
	s, err := savepoint.Register(db, k)
	require.NoError(b, err)
	var last *savepoint.Ack
	for range moves {
		last = s.Go(ctx, "g", throw{Who: "Annabel"})
	}
	require.NoError(b, last.Err())
	seek := func(b *testing.B) {
		for n := uint64(0); b.Loop(); n += 30_911 {
			_, err := s.At(ctx, "g", savepoint.AtSeq(1+n%moves))
			require.NoError(b, err)
		}
	}
	b.Run("played", seek)
	_, err = s.Compact(ctx, "g", savepoint.Latest())
	require.NoError(b, err)
	_, err = s.Unarchive(ctx, "g")
	require.NoError(b, err)
	b.Run("unarchived", seek)
}
