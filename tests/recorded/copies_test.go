package recorded_test

import (
	"bytes"
	"encoding/binary"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/engine/transfer"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/mirror"
	"github.com/liap-tui/savepoint/salvage"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

func copyBackedUp(s *studio) change {
	return func(r *release) { r.options.Backup.Target = backup.Dir(s.path + ".backups") }
}

// copyMethods are the ways to copy the database of a stopped studio that has used copyBackedUp.
var copyMethods = map[string]func(s *studio, to string){
	"backup and vacuum": func(s *studio, to string) {
		s.exportTool(0, nil, "", "backup", s.path, to)
		s.exportTool(0, nil, "", "vacuum", to)
		s.exportTool(0, nil, "", "check", to)
	},
	"restore": func(s *studio, to string) {
		s.exportTool(0, nil, "", "restore", "-from", s.path+".backups", to)
	},
	"import": func(s *studio, to string) {
		s.exportTool(0, newRelease(0, unrecorded), s.exportText(), "import", to)
	},
	"salvage": copySalvaged,
	"salvage without the note": func(s *studio, to string) {
		s.copyCorrupt("Shapes")
		copySalvaged(s, to)
	},
	"salvage with an earlier note": func(s *studio, to string) {
		s.copyCorrupt("Recorded")
		copySalvaged(s, to)
	},
	"another engine": func(s *studio, to string) {
		source, err := bolt.Open(s.path, nil)
		require.NoError(s.t, err)
		defer source.Close()
		target, err := bolt.Open(to, nil)
		require.NoError(s.t, err)
		defer target.Close()
		other := memory.New()
		dbtest.Must(s.t)(transfer.Copy(s.t.Context(), source, other, nil))
		dbtest.Must(s.t)(transfer.Copy(s.t.Context(), other, target, nil))
	},
}

func copySalvaged(s *studio, to string) {
	dbtest.Must(s.t)(salvage.File(s.t.Context(), s.path, to, nil))
}

// copyCorrupt corrupts every value in the file that contains text.
func (s *studio) copyCorrupt(text string) {
	file, err := os.ReadFile(s.path)
	require.NoError(s.t, err)
	require.True(s.t, bytes.Contains(file, []byte(text)))
	file = bytes.ReplaceAll(file, []byte(text), make([]byte, len(text)))
	require.NoError(s.t, os.WriteFile(s.path, file, 0o600))
}

// copyLose removes the game's value at seq from a bucket of the file.
func (s *studio) copyLose(bucket string, seq uint64) {
	dbfile.Edit(s.t, s.stop().path, func(tx *bbolt.Tx) error {
		require.NoError(s.t, dbfile.SplitBlocks(s.t, tx))
		const machine = 1
		key := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, machine), seq)
		require.NotNil(s.t, tx.Bucket([]byte(bucket)).Get(key))
		return tx.Bucket([]byte(bucket)).Delete(key)
	})
}

// copyNextMajor is a release that has to migrate what it reads.
func copyNextMajor(r *release) {
	same := func(d savepoint.Doc) (savepoint.Doc, error) { return d, nil }
	r.kind.Version = savepoint.V(2, 0, 0)
	r.kind.Migrations = []savepoint.Migration{{From: savepoint.V(1, 0, 0), To: r.kind.Version, Up: same, Down: same}}
}

// A release with other rules replays a copy as it was played.
func TestCopies_KeepTheRecordedStates(t *testing.T) {
	long.Sweep(t)
	for name, makeCopy := range copyMethods {
		t.Run(name, func(t *testing.T) {
			s := newStudio(t)
			s.deploy(0, copyBackedUp(s)).join().roll(3)
			s.deploy(0, copyBackedUp(s), unrecorded).roll(1).stop()
			to := dbtest.NewPath(t)
			makeCopy(s, to)
			s.path = to
			s.deploy(1, unrecorded).requireReplay(1).roll(1)
		})
	}
}

func TestCopies_Archive(t *testing.T) {
	for name, next := range map[string]change{"minor": unrecorded, "major": copyNextMajor} {
		t.Run(name, func(t *testing.T) {
			outside := dbtest.OutsideIn(t.TempDir())
			keys := encryption.File(dbtest.KeyFile(t, 1))
			sealed := func(r *release) {
				r.kind.Erasable = true
				r.options.Archive = outside.Archive
				r.options.KeyStore = outside.KeyStore
				r.options.Encryption = keys
			}
			s := newStudio(t).deploy(0, sealed).join().roll(6).deploy(1, sealed, next)
			rep, err := s.Compact(t.Context(), "g", savepoint.AtSeq(5))
			require.NoError(t, err)
			require.EqualValues(t, 5, rep.Base)
			s.requireReplay(5).stop()

			r := newRelease(1, sealed, next)
			text, _ := s.exportTool(0, r, "", "export", s.path)
			erasable := func(r *release) {
				r.kind.Erasable = true
				r.options.KeyStore = dbtest.OutsideIn(s.path + ".other").KeyStore
			}
			s.exportInto(text, 1, erasable, next).requireReplay(5).requireVerified()

			dbtest.Must(t)(s.deploy(1, sealed, next).Unarchive(t.Context(), "g"))
			s.requireReplay(1).requireVerified()
		})
	}
}

func TestCopies_Mirror(t *testing.T) {
	m := mirror.Dir(t.TempDir())
	mirrored := func(r *release) { r.options.Mirrors = []mirror.Mirror{m} }
	s := newStudio(t).deploy(0, mirrored).join().roll(3)
	dbtest.Must(t)(s.Snapshot(t.Context(), "g"))
	s.roll(3)
	s.copyLose("events", 3)
	s.copyLose("snapshots", 5)
	require.Equal(t, s.seen[8], dbtest.Load(t, s.deploy(1, mirrored).Store, "g").Value)
}

// The first recorded event holds its entire state, so the game does not need the records before it.
func TestCopies_SalvageBeforeChain(t *testing.T) {
	s := newStudio(t).deploy(0, unrecorded, exportNoSnapshots).join().roll(2).deploy(0, exportNoSnapshots).roll(3)
	s.copyLose("events", 3)
	to := dbtest.NewPath(t)
	s.deploy(0, exportNoSnapshots).stop()
	s.exportTool(0, nil, "", "vacuum", s.path) // Free pages still have the record.
	rep, err := salvage.File(t.Context(), s.path, to, nil)
	require.NoError(t, err)
	require.Len(t, rep.Damaged, 1)
	require.True(t, rep.Damaged[0].Newest)
	s.path = to
	s.deploy(1).requireReplay(5)
	s.exportInto(s.exportText(), 1).requireReplay(5)
}
