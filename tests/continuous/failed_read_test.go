//go:build slow

package continuous_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/test/fakestore"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
)

// failReads makes the reads of objects whose names contain part fail with err.
func (s *server) failReads(part string, err error) {
	s.target.SetFault(func(_ int, what, name string, b []byte) ([]byte, error) {
		if what == "get" && strings.Contains(name, part) {
			return nil, err
		}
		return b, nil
	})
}

// startDuringOutage opens the database while its log cannot be read for longer than a request is
// retried. It returns the error that the backup reports in the meantime.
func (s *server) startDuringOutage() string {
	s.failReads("/log/", fakestore.ErrTransient)
	s.Store = openChats(s.t, s.path, s.opt)
	time.Sleep(15 * time.Minute)
	reported := s.DB().Stats().Continuous.Error
	s.target.SetFault(nil)
	time.Sleep(time.Minute)
	return reported
}

// TestFollow_FailedRead checks that a restart continues the log after an outage. Otherwise its
// changes could not be restored until it had stored a full copy.
func TestFollow_FailedRead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 0)
		f.boot()
		f.say("a", 3)
		f.stop()
		first := f.generation()
		assert.Contains(t, f.startDuringOutage(), first+"/log/")
		all, err := backup.List(t.Context(), f.target)
		require.NoError(t, err)
		assert.Equal(t, first, all[len(all)-1].Follows)
		assert.Zero(t, f.DB().Stats().Continuous.Copies)
		f.requireContinues()
	})
}

// TestFollow_DeniedRead checks that an object that can never be read does not stop the backup.
func TestFollow_DeniedRead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 0)
		f.boot()
		f.say("a", 3)
		f.stop()
		f.failReads(f.generation()+"/log/", fs.ErrPermission)
		assert.False(t, f.boot())
		f.requireContinues()
	})
}

// TestFollow_ObjectKeepsFailing is the same for an error that looks like an outage.
func TestFollow_ObjectKeepsFailing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, 0)
		s.start()
		s.say("a", 3)
		s.stop()
		s.failReads(s.lastSegment(), fakestore.ErrTransient)
		s.Store = openChats(t, s.path, s.opt)
		time.Sleep(25 * time.Minute)
		assert.Positive(t, s.DB().Stats().Continuous.Copies)
		last := s.say("a", 1)
		s.stop()
		s.requireRestores(backup.Moment{}, last)
	})
}

// TestRestore_RolledBackDiskAfterFailedRead rolls a disk back to a snapshot, and starts it while
// the log cannot be read. The run that the snapshot lacks must still count for its own time.
func TestRestore_RolledBackDiskAfterFailedRead(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*server){
		"no fault":  (*server).start,
		"an outage": func(s *server) { s.startDuringOutage() },
		"denied": func(s *server) {
			all, err := backup.List(s.t.Context(), s.target)
			require.NoError(s.t, err)
			s.failReads(all[0].Name+"/log/", fs.ErrPermission)
			s.start()
			s.target.SetFault(nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "an outage" || long.Race())
			synctest.Test(t, func(t *testing.T) {
				s := newServer(t, 0)
				s.start()
				for _, id := range []string{"a", "b", "c"} {
					s.say(id, 1)
				}
				snapshot := dbfile.Killed(t, s.path)
				require.NoError(t, s.Purge(t.Context(), "a"))
				s.stop()
				s.start()
				require.NoError(t, s.Purge(t.Context(), "b"))
				purged := s.now()
				s.stop()

				require.NoError(t, os.WriteFile(s.path, snapshot, 0o600))
				start(s)
				s.stop()
				s.requireRestores(backup.Moment{Time: purged.time}, purged)
			})
		})
	}
}

// lastSegment returns the name of the last segment of the latest generation.
func (s *server) lastSegment() string {
	names, err := fakestore.List(s.t.Context(), s.target, "generations/"+s.generation()+"/log/")
	require.NoError(s.t, err)
	return names[len(names)-1]
}

// loseDuringListOutage simulates a segment that is joined after it was listed, and a target that
// cannot be listed again.
func (s *server) loseDuringListOutage(segment string) {
	var lost atomic.Int64 // the time, in nanoseconds
	s.target.SetFault(func(_ int, what, name string, b []byte) ([]byte, error) {
		if what == "get" && name == segment {
			lost.CompareAndSwap(0, time.Now().UnixNano())
			return nil, fs.ErrNotExist
		}
		if what == "list" && time.Since(time.Unix(0, lost.Load())) < 15*time.Minute {
			return nil, fakestore.ErrTransient
		}
		return b, nil
	})
}

// TestFailedListing_IsNoMissingSegment checks that a restore and a check report the outage, instead
// of a loss that they could not confirm.
func TestFailedListing_IsNoMissingSegment(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, 0)
		s.start()
		s.say("a", 3)
		s.stop()
		segment := s.lastSegment()

		s.loseDuringListOutage(segment)
		_, err := backup.Restore(t.Context(), s.target, filepath.Join(t.TempDir(), "new.db"), backup.Moment{})
		assert.ErrorIs(t, err, fakestore.ErrTransient)
		assert.NotErrorAs(t, err, new(*backup.MomentError), "it would offer an earlier point")

		s.loseDuringListOutage(segment)
		checked, err := backup.Check(t.Context(), s.target)
		assert.ErrorIs(t, err, fakestore.ErrTransient)
		assert.Empty(t, checked.Problems)
	})
}

// TestRestore_NearestAfterFailedRead checks that a failed read does not make a restore offer an
// earlier point than the backup has, because -nearest would discard the changes in between.
func TestRestore_NearestAfterFailedRead(t *testing.T) {
	t.Parallel()
	for _, part := range []string{"/log/", "/copies/"} {
		t.Run(strings.Trim(part, "/"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newServer(t, -1)
				s.start()
				last := s.say("a", 3)
				s.stop()
				first := s.generation()
				s.start()
				s.say("a", 1)
				s.stop()
				s.target = without(s.target, s.generation()+"/copies/")
				require.Equal(t, last.pos, s.requireFails(backup.Moment{}).Nearest.Pos)

				s.failReads(first+part, fakestore.ErrTransient)
				_, err := backup.Restore(t.Context(), s.target, filepath.Join(t.TempDir(), "new.db"), backup.Moment{})
				assert.ErrorIs(t, err, fakestore.ErrTransient)
				assert.NotErrorAs(t, err, new(*backup.MomentError))
			})
		})
	}
}

// TestRestore_FirstAfterFailedRead is the same for the first point that a backup has.
func TestRestore_FirstAfterFailedRead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, 0)
		early := backup.Moment{Time: time.Now()}
		s.start()
		s.say("a", 3)
		s.stop()
		require.NotNil(t, s.requireFails(early).First)

		s.failReads("/copies/", fakestore.ErrTransient)
		_, err := backup.Restore(t.Context(), s.target, filepath.Join(t.TempDir(), "new.db"), early)
		assert.ErrorIs(t, err, fakestore.ErrTransient)
	})
}
