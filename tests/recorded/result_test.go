//go:build slow

package recorded_test

import (
	"bytes"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/mirror"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

func secondVersion(r *release) {
	r.kind.Version = savepoint.V(2, 0, 0)
	r.kind.Migrations = dbtest.UnchangedUpTo(2)
}

func TestResult_DeletedGameOfAnotherVersionIsCompacted(t *testing.T) {
	for name, versions := range map[string][2]change{
		"upgrade":        {func(*release) {}, secondVersion},
		"minor rollback": {func(r *release) { r.kind.Version = savepoint.V(1, 1, 0) }, func(*release) {}},
	} {
		t.Run(name, func(t *testing.T) {
			archived := archivingTo(archive.Dir(t.TempDir()))
			s := newStudio(t).deploy(0, finishing, archived, versions[0]).join().roll(4)
			dbtest.Must(t)(s.Delete(t.Context(), "g"))
			rep, err := s.deploy(0, finishing, archived, versions[1]).Compact(t.Context(), "g", savepoint.Latest())
			require.NoError(t, err)
			require.GreaterOrEqual(t, rep.Records, 6)
		})
	}
}

func TestResult_MirrorAddedLater(t *testing.T) {
	dir := t.TempDir()
	mirrored := func(r *release) { r.options.Mirrors = []mirror.Mirror{mirror.Dir(dir)} }
	s := newStudio(t).deploy(0, finishing).join().roll(4).deploy(0, finishing, mirrored)
	dbtest.Load(t, s.Store, "g")
	dbfile.CorruptValues(t, s.stop().path, "events", "g", 4)
	require.Equal(t, s.seen[6], dbtest.Load(t, s.deploy(0, finishing, mirrored).Store, "g").Value)
}

func TestResult_LostWithTheHead(t *testing.T) {
	var log bytes.Buffer
	logged := func(r *release) { r.options.Logger = slog.New(slog.NewTextHandler(&log, nil)) }
	s := newStudio(t).deploy(0, finishing).join().roll(4).stop()
	dbfile.CorruptValues(t, s.path, "events", "g", 4)
	dbfile.CorruptValues(t, s.path, "machines", "g")
	_, err := s.deploy(0, finishing, logged).Recover(t.Context(), "g", savepoint.RecoverOptions{Partial: true})
	require.NoError(t, err)
	if dbtest.Load(t, s.Store, "g").Phase != "over" {
		s.stop()
		require.Contains(t, log.String(), "may have lost its result")
	}
}

// The game passes through two final phases, and the recovery returns to the first.
func TestResult_LostBetweenFinalPhases(t *testing.T) {
	var log bytes.Buffer
	rated := func(r *release) {
		finishing(r)
		r.kind.Phase = func(g *dice) string { return []string{"on", "over", "over", "rated"}[len(g.Rolls)] }
		r.kind.Final = []string{"over", "rated"}
		r.options.Logger = slog.New(slog.NewTextHandler(&log, nil))
	}
	s := newStudio(t).deploy(0, rated).join().roll(3).stop()
	dbfile.CorruptValues(t, s.path, "events", "g", 4)
	_, err := s.deploy(0, rated).Recover(t.Context(), "g", savepoint.RecoverOptions{Partial: true})
	require.NoError(t, err)
	if dbtest.Load(t, s.Store, "g").Phase != "rated" {
		s.stop()
		require.Contains(t, log.String(), "may have lost its result")
	}
}
