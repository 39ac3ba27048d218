//go:build slow

package recorded_test

import (
	"context"
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

func archivingTo(a archive.Archive) change { return func(r *release) { r.options.Archive = a } }

type unreachableArchive struct{ archive.Archive }

func (unreachableArchive) Get(context.Context, string, string, uint64, string) (*archive.Segment, error) {
	return nil, os.ErrDeadlineExceeded
}

func TestRebuild_ArchivedMoves(t *testing.T) {
	for _, seq := range []uint64{4, 6} {
		dir := archive.Dir(t.TempDir())
		s := newStudio(t).deploy(0, unrecorded, archivingTo(dir)).join().roll(4)
		dbtest.Must(t)(s.Compact(t.Context(), "g", savepoint.AtSeq(seq)))
		for _, a := range []archive.Archive{nil, unreachableArchive{dir}, dir} {
			s.deploy(1, unrecorded, archivingTo(a))
			for _, dry := range []bool{true, false} {
				_, err := s.Rebuild(t.Context(), "g", savepoint.RebuildOptions{DryRun: dry})
				dbtest.AssertError(t, err, savepoint.ErrCompacted, "Unarchive")
			}
			require.Equal(t, s.seen[6], dbtest.Load(t, s.Store, "g").Value)
		}
		dbtest.Must(t)(s.Fork(t.Context(), "g", savepoint.Latest(), "fork"))
		dbtest.Rebuild(t, s.Store, "fork")

		dbtest.Must(t)(s.Unarchive(t.Context(), "g"))
		dbtest.Rebuild(t, s.Store, "g")
		require.Equal(t, 2*s.seen[6].Scores[host], dbtest.Load(t, s.Store, "g").Value.Scores[host])
	}
}

func TestRebuild_MovesThatAreGone(t *testing.T) {
	for _, how := range []string{"discarded", "deleted from the archive", "not imported"} {
		t.Run(how, func(t *testing.T) {
			var before, after archive.Archive
			if how != "discarded" {
				before = archive.Dir(t.TempDir())
			}
			s := newStudio(t).deploy(0, unrecorded, archivingTo(before)).join().roll(4)
			dbtest.Must(t)(s.Compact(t.Context(), "g", savepoint.AtSeq(4)))
			if how == "not imported" {
				s = s.exportInto(s.exportText(), 0, unrecorded)
			} else {
				after = archive.Dir(t.TempDir())
			}
			var log strings.Builder
			s.deploy(1, unrecorded, archivingTo(after), func(r *release) { r.options.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
			require.NotZero(t, dbtest.Rebuild(t, s.Store, "g"))
			s.stop()
			require.Regexp(t, "could not replay the first moves.*from=4", log.String())
		})
	}
}
