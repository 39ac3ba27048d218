package recorded_test

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/mirror"
	"github.com/liap-tui/savepoint/report"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// finishing makes the game end with its fourth roll, which is record 6.
func finishing(r *release) {
	r.kind.Name = "ledger" // Package dbfile looks for that kind.
	r.kind.Phase = func(g *dice) string {
		if len(g.Rolls) >= 4 {
			return "over"
		}
		return "on"
	}
	r.kind.Final = []string{"over"}
}

// slowly makes each call of Apply take ten minutes.
func slowly(r *release) {
	start := time.Now()
	r.options.Now = func() time.Time { return start.Add(time.Duration(applied.Load()) * 10 * time.Minute) }
}

// snapshotsAfterBase counts the game's snapshots, apart from that of its initial state.
func (s *studio) snapshotsAfterBase() (n int) {
	s.t.Helper()
	for snap, err := range s.Snapshots(s.t.Context(), "g", savepoint.SnapshotRange{}) {
		require.NoError(s.t, err)
		if snap.Seq > 0 {
			n++
		}
	}
	return n
}

func TestFinished_RecordsSuffice(t *testing.T) {
	for name, c := range map[string]struct {
		policy savepoint.SnapshotPolicy
		stored bool
	}{
		"default":       {savepoint.SnapshotPolicy{}, false},
		"Every is set":  {savepoint.SnapshotPolicy{Every: 5 * time.Minute}, true},
		"Events is off": {savepoint.SnapshotPolicy{Events: -1}, true},
	} {
		policy := func(r *release) { r.kind.Snapshot = c.policy }
		s := newStudio(t).deploy(0, finishing, slowly, policy).join().roll(4)
		require.Equal(t, c.stored, s.snapshotsAfterBase() > 0, name)

		s.crash().deploy(1, finishing, policy)
		require.Equal(t, s.seen[6], dbtest.Load(t, s.Store, "g").Value, name)
		s.requireReplay(1).requireVerified().stop()
	}
}

func TestFinished_WithoutTheOption(t *testing.T) {
	asStored := func(r *release) { r.kind.FinalAsStored = true }
	s := newStudio(t).deploy(0, finishing).join().roll(4)
	s.deploy(1, finishing, unrecorded, asStored).requireReplay(1).requireVerified()
	require.Equal(t, []string{"g"}, dbtest.ListIDs(t, s.Store, savepoint.ListOptions{Phase: "over"}))
	require.Equal(t, s.seen[6], dbtest.Load(t, s.Store, "g").Value)
}

// A snapshot would make the deletion fail on a full disk.
func TestFinished_DeletionStoresNoSnapshot(t *testing.T) {
	s := newStudio(t).deploy(0, finishing).join().roll(4)
	dbtest.Must(t)(s.Delete(t.Context(), "g"))
	require.Zero(t, s.snapshotsAfterBase())
	result, err := s.deploy(1, finishing).At(t.Context(), "g", savepoint.AtSeq(6))
	require.NoError(t, err)
	require.Equal(t, s.seen[6], result.Value)
}

func TestFinished_Archived(t *testing.T) {
	dir := t.TempDir()
	archived := func(r *release) { r.options.Archive = archive.Dir(dir) }
	migrated := func(r *release) {
		r.kind.Version = savepoint.V(2, 0, 0)
		r.kind.Migrations = dbtest.UnchangedUpTo(2)
	}
	s := newStudio(t).deploy(0, finishing, archived).join().roll(4).deploy(1, finishing, archived, migrated)
	rep, err := s.Compact(t.Context(), "g", savepoint.Latest())
	require.NoError(t, err)
	require.Equal(t, 6, rep.Records)
	require.Equal(t, s.seen[6], dbtest.Load(t, s.Store, "g").Value)
	dbtest.Must(t)(s.Unarchive(t.Context(), "g"))
	s.requireReplay(1)
}

// The migration accepts only results, and the latest snapshot is from the middle of the game.
func TestFinished_MigrationSeesNoPastState(t *testing.T) {
	// A long banner keeps the later deltas from being standalone.
	banner := func(r *release) {
		r.kind.New = func() dice { return dice{Scores: map[string]int{}, Banner: strings.Repeat("welcome ", 20)} }
	}
	onlyResults := func(r *release) {
		verifyMajor(r)
		r.kind.Migrations[0].Up = func(d savepoint.Doc) (savepoint.Doc, error) {
			if rolls, _ := d["Rolls"].([]any); len(rolls) < 4 {
				return nil, errors.New("the game is not over")
			}
			return d, nil
		}
	}
	for _, script := range []string{"rrsrr", "rrsmrr", "rsrmrr", "rrmrr", "rrsrrm"} { // roll, snapshot, mark
		t.Run(script, func(t *testing.T) {
			ctx, must := t.Context(), dbtest.Must(t)
			s := newStudio(t).deploy(0, finishing, banner).join()
			for _, step := range script {
				switch step {
				case 'r':
					s.roll(1)
				case 's':
					must(s.Snapshot(ctx, "g"))
				case 'm':
					must(s.Mark(ctx, "g", 1, errors.New("disputed")))
				}
			}
			want := dbtest.Load(t, s.Store, "g").Value
			s.crash().deploy(0, finishing, banner, onlyResults)
			require.Equal(t, want, dbtest.Load(t, s.Store, "g").Value)
			must(s.Migrate(ctx, savepoint.MigrateOptions{}))
			s.deploy(0, finishing, banner, onlyResults)
			require.Equal(t, want, dbtest.Load(t, s.Store, "g").Value)
		})
	}
}

func TestFinished_CorruptDelta(t *testing.T) {
	var log bytes.Buffer
	logged := func(r *release) { r.options.Logger = slog.New(slog.NewTextHandler(&log, nil)) }
	s := newStudio(t).deploy(0, finishing).join().roll(4).stop()
	dbfile.CorruptValues(t, s.path, "events", "g", 4)
	s.deploy(1, finishing, logged)

	require.NoError(t, bridge.Of(s.DB()).VerifyAll(t.Context()))
	bridge.Of(s.DB()).ScrubOnce()
	require.NotEmpty(t, s.DB().Health().Reasons, "the scrub")
	_, err := s.Load(t.Context(), "g")
	require.ErrorIs(t, err, savepoint.ErrCorrupt)
	_, err = s.Recover(t.Context(), "g", savepoint.RecoverOptions{})
	require.ErrorIs(t, err, savepoint.ErrCorrupt)

	rep, err := s.Recover(t.Context(), "g", savepoint.RecoverOptions{Partial: true})
	require.NoError(t, err)
	require.Equal(t, report.Partial, rep.Status)
	require.Equal(t, []uint64{4, 6}, []uint64{rep.LostFrom, rep.LostTo})
	require.Equal(t, s.seen[3], dbtest.Load(t, s.Store, "g").Value)
	s.stop()
	require.Contains(t, log.String(), "part of its stored history is corrupt", "the background verification")
	require.Contains(t, log.String(), "may have lost its result")
}

func TestFinished_CorruptDeltaWithACopy(t *testing.T) {
	dir := t.TempDir()
	mirrored := func(r *release) { r.options.Mirrors = []mirror.Mirror{mirror.Dir(dir)} }
	for name, protection := range map[string]func(*studio) change{
		"mirror": func(*studio) change { return mirrored },
		"backup": copyBackedUp,
	} {
		s := newStudio(t)
		s.deploy(0, finishing, protection(s)).join().roll(4).stop()
		dbfile.CorruptValues(t, s.path, "events", "g", 4)
		rep, err := s.deploy(1, finishing, protection(s)).Recover(t.Context(), "g", savepoint.RecoverOptions{})
		require.NoError(t, err, name)
		require.Zero(t, rep.LostTo, name)
		require.Equal(t, s.seen[6], dbtest.Load(t, s.Store, "g").Value, name)
		s.stop()
	}
}
