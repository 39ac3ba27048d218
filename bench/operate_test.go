package bench_test

import (
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/bench/internal/reference"
)

// BenchmarkSnapshot stores a durable snapshot of a cached game that has none at its latest move.
func BenchmarkSnapshot(b *testing.B) {
	k := reference.Kind()
	f := newFile(b, sized(2000), 10, k)
	b.Run("one_game", func(b *testing.B) {
		f.inRounds(b, k, len(f.ids), func(s *store, n int) {
			require.NoError(b, s.Warm(b.Context(), f.ids[:n]...))
			timed(b, func() {
				for _, id := range f.ids[:n] {
					_, err := s.Snapshot(b.Context(), id)
					require.NoError(b, err)
				}
			})
			require.EqualValues(b, n, s.DB().Stats().Snapshots, "stored snapshots")
		})
		reportRate(b, b.N, "snapshots")
	})
}

// BenchmarkRecover returns a cached game of 100 moves to the time of its 50th, durably.
func BenchmarkRecover(b *testing.B) {
	const moves, target = 100, 50
	k := reference.Kind()
	f := newFile(b, sized(200), moves, k)
	o := savepoint.RecoverOptions{To: savepoint.AtTime(f.timeOf(target))}
	b.Run("to_a_time", func(b *testing.B) {
		f.inRounds(b, k, len(f.ids), func(s *store, n int) {
			require.NoError(b, s.Warm(b.Context(), f.ids[:n]...))
			timed(b, func() {
				for _, id := range f.ids[:n] {
					r, err := s.Recover(b.Context(), id, o)
					require.NoError(b, err)
					require.EqualValues(b, target, r.Seq, "the restored move")
					require.EqualValues(b, moves+1, r.Restored, "the record of the recovery")
				}
			})
		})
		reportRate(b, b.N, "recoveries")
	})
}

// migratedMoves counts the events that nextVersion has converted.
var migratedMoves atomic.Int64

// nextVersion returns a version of the game that numbers the seats in reverse order, and so
// migrates both its state and its event.
func nextVersion() kind {
	from, to := savepoint.V(1, 0, 0), savepoint.V(2, 0, 0)
	k := reference.Kind()
	k.Version = to
	k.Migrations = []savepoint.Migration{
		{From: from, To: to, Up: func(d savepoint.Doc) (savepoint.Doc, error) {
			slices.Reverse(d["Seats"].([]any))
			return d, nil
		}},
		{From: from, To: to, Event: "move", Up: func(d savepoint.Doc) (savepoint.Doc, error) {
			migratedMoves.Add(1)
			d["Seat"] = 3 - d["Seat"].(int64)
			return d, nil
		}},
	}
	return k
}

// BenchmarkMigrate migrates all games of a file in each operation. They have 100 moves each.
func BenchmarkMigrate(b *testing.B) {
	const moves = 100
	f := newFile(b, sized(200), moves, reference.Kind())
	b.Run("all_games", func(b *testing.B) {
		f.inRounds(b, nextVersion(), 1, func(s *store, _ int) {
			timed(b, func() {
				r, err := s.Migrate(b.Context(), savepoint.MigrateOptions{})
				require.NoError(b, err)
				require.Equal(b, len(f.ids), r.Migrated, "migrated games; errors: %v", r.Failed)
			})
			last, err := s.Load(b.Context(), f.ids[len(f.ids)-1])
			require.NoError(b, err)
			require.EqualValues(b, moves+1, last.Seq, "the record of the migration")
		})
		reportRate(b, b.N*len(f.ids), "games")
	})
}

// BenchmarkCopy makes a durable copy of an open file without writers. BackupFile also verifies the
// copy. BenchmarkBackupFile in tests/continuous measures how a copy affects writers.
func BenchmarkCopy(b *testing.B) {
	const moves = 100
	k := reference.Kind()
	f := newFile(b, sized(1500), moves, k)
	for _, c := range []struct {
		name string
		copy func(b *testing.B, db *savepoint.DB, to string) error
	}{
		{"BackupFile", func(b *testing.B, db *savepoint.DB, to string) error {
			_, err := db.BackupFile(b.Context(), to)
			return err
		}},
		{"Pause_and_copy", func(b *testing.B, db *savepoint.DB, to string) error {
			return db.Pause(b.Context(), func() error {
				copyFile(b, f.path, to)
				return nil
			})
		}},
	} {
		b.Run(c.name, func(b *testing.B) {
			to := filepath.Join(b.TempDir(), "copy.db")
			withDB(b, f.path, savepoint.Options{}, k, func(s *store) {
				for b.Loop() {
					b.StopTimer()
					require.NoError(b, os.RemoveAll(to))
					b.StartTimer()
					require.NoError(b, c.copy(b, s.DB(), to))
				}
			})
			withDB(b, to, savepoint.Options{ReadOnly: true}, k, func(s *store) {
				require.EqualValues(b, len(f.ids), s.DB().Stats().Machines, "games in the copy")
				last, err := s.Load(b.Context(), f.ids[len(f.ids)-1])
				require.NoError(b, err)
				require.EqualValues(b, moves, last.Seq, "moves in the copy")
			})
			info, err := os.Stat(to)
			require.NoError(b, err)
			b.ReportMetric(float64(info.Size())/1e6, "MB/copy")
		})
	}
}
