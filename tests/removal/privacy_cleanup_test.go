//go:build unix

package removal_test

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
	"github.com/liap-tui/savepoint/internal/succession"
	"github.com/liap-tui/savepoint/report"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
)

const privateText = "ottilie@example.org"

type ledgers = savepoint.Store[ledger.State]

// A searchable is a database whose file shows what it stores, and whose vacuums are counted.
type searchable struct {
	*testing.T
	path    string
	options savepoint.Options

	mu      sync.Mutex
	vacuums int
}

// newSearchable returns a closed file in which game "private" has privateText, and game "other" not.
func newSearchable(t *testing.T) *searchable {
	f := &searchable{T: t, path: dbtest.NewPath(t)}
	f.options = savepoint.Options{NoCompression: true, ScrubEvery: -1, Logger: slog.New(slog.NewTextHandler(f, nil))}
	s := f.open()
	dbtest.AppendAll(t, s, "private", playing(1, privateText), playing(2, "nobody"))
	ledger.Write(t, s, "other", 1, 3)
	require.NoError(t, s.DB().Close())
	require.True(t, f.readable())
	return f
}

func (f *searchable) Write(line []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.vacuums += bytes.Count(line, []byte("vacuumed the file"))
	return len(line), nil
}

// vacuumed returns the number of vacuums so far. It must be called in a bubble.
func (f *searchable) vacuumed() int {
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.vacuums
}

func (f *searchable) open() *ledgers { return dbtest.OpenKind(f.T, f.path, f.options, ledger.Kind(10)) }

func (f *searchable) readable() bool { return holdsPrivateText(f.T, f.path) }

func holdsPrivateText(t *testing.T, path string) bool {
	return bytes.Contains(dbfile.Killed(t, path), []byte(privateText))
}

// handOver closes a database as for a process that is waiting for it.
func (f *searchable) handOver(s *ledgers) {
	require.NoError(f, s.DB().Shutdown(succession.WithLeaving(f.Context(), succession.Leaving{})))
}

// kill leaves the file as it is at this moment.
func (f *searchable) kill(s *ledgers) {
	content := dbfile.Killed(f, f.path)
	f.handOver(s)
	require.NoError(f, os.WriteFile(f.path, content, 0o600))
}

func reasonOf(db *savepoint.DB, what string) report.HealthReason {
	for _, r := range db.Health().Reasons {
		if r.What == what {
			return r
		}
	}
	return report.HealthReason{}
}

var erasures = map[string]func(*testing.T, *ledgers){
	"purge": func(t *testing.T, s *ledgers) { require.NoError(t, s.Purge(t.Context(), "private")) },
	"redact": func(t *testing.T, s *ledgers) {
		require.NoError(t, s.Redact(t.Context(), "private", []uint64{1}, func(r *savepoint.Record[ledger.State]) error {
			r.Event = playing(1, "gone")
			return nil
		}))
	},
}

func eachErasure(t *testing.T, test func(t *testing.T, f *searchable, erase func(*ledgers))) {
	for name, erase := range erasures {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, newSearchable(t), func(s *ledgers) { erase(t, s) }) })
		})
	}
}

func TestErased_LeavesAtClose(t *testing.T) {
	eachErasure(t, func(t *testing.T, f *searchable, erase func(*ledgers)) {
		s := f.open()
		erase(s)
		require.NoError(t, s.DB().Close())
		assert.False(t, f.readable())

		s = f.open()
		ledger.AssertState(t, s, "other", 3)
		require.NoError(t, s.DB().Close())
		assert.Equal(t, 1, f.vacuumed(), "no vacuum is due")
	})
}

// Neither a kill right after the erasure nor hourly deploys postpone the vacuum, or wait for it.
func TestErased_LeavesARestartedServerWithinADay(t *testing.T) {
	eachErasure(t, func(t *testing.T, f *searchable, erase func(*ledgers)) {
		s := f.open()
		erase(s)
		f.kill(s)
		require.Zero(t, f.vacuumed(), "a handover does not vacuum")
		require.True(t, f.readable())
		for range 8 {
			s = f.open()
			time.Sleep(3 * time.Hour)
			assert.Zero(t, reasonOf(s.DB(), "vacuum"))
			f.handOver(s)
		}
		assert.False(t, f.readable())
		assert.Equal(t, 1, f.vacuumed())
	})
}

func TestErased_ManyPurgesOnABusyServerShareAVacuum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSearchable(t)
		s := f.open()
		for n := range 50 {
			id := fmt.Sprint(n)
			dbtest.AppendAll(t, s, id, playing(1, privateText))
			require.NoError(t, s.Purge(t.Context(), id))
			time.Sleep(10 * time.Minute)
		}
		erasures["purge"](t, s)
		for n := 4; n < 19; n++ {
			ledger.Write(t, s, "other", n, n)
			time.Sleep(time.Hour)
		}
		assert.Equal(t, 1, f.vacuumed())
		assert.False(t, f.readable())
		ledger.AssertState(t, s, "other", 18)
	})
}

// A vacuum may already have copied the text that is erased while it runs.
func TestErased_DuringAVacuum(t *testing.T) {
	eachErasure(t, func(t *testing.T, f *searchable, erase func(*ledgers)) {
		f.options.BackupRate = 10
		s := f.open()
		var vacuum sync.WaitGroup
		vacuum.Go(func() {
			_, err := s.DB().Vacuum(t.Context())
			assert.NoError(t, err)
		})
		time.Sleep(time.Second)
		erase(s)
		require.Zero(t, f.vacuumed())
		vacuum.Wait()
		time.Sleep(23 * time.Hour)
		assert.Equal(t, 2, f.vacuumed())
		assert.False(t, f.readable())
	})
}

func TestErased_HealthReportsAVacuumThatCannotRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSearchable(t)
		s := f.open()
		require.NoError(t, os.Link(f.path, f.path+".link"))
		erasures["purge"](t, s)
		time.Sleep(23 * time.Hour)
		reason := reasonOf(s.DB(), "vacuum")
		assert.Equal(t, report.Degraded, reason.Status)
		assert.Contains(t, reason.Text, "hard links")

		require.NoError(t, os.Remove(f.path+".link"))
		time.Sleep(2 * time.Hour)
		assert.Zero(t, reasonOf(s.DB(), "vacuum"))
		assert.False(t, f.readable())
	})
}

// A restore repeats an erasure on a full copy that has the text. A plain backup never has it.
func TestErased_LeavesARestoredFile(t *testing.T) {
	eachErasure(t, func(t *testing.T, f *searchable, erase func(*ledgers)) {
		target := backup.Dir(t.TempDir())
		f.options.Backup.Target = target
		s := f.open()
		time.Sleep(time.Minute) // for the full copy
		erase(s)
		plain := dbtest.NewPath(t)
		dbtest.Must(t)(s.DB().BackupFile(t.Context(), plain))
		f.handOver(s)

		f.path, f.options.Backup.Target = plain, nil
		require.NoError(t, f.open().DB().Close())
		assert.False(t, f.readable())
		assert.Zero(t, f.vacuumed())

		f.path = dbtest.NewPath(t)
		dbtest.Must(t)(backup.Restore(t.Context(), target, f.path, backup.Moment{}))
		require.NoError(t, f.open().DB().Close())
		assert.False(t, f.readable())
		assert.Equal(t, 1, f.vacuumed())
	})
}

func TestNewKey_ConvertsTheFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, keys := newSearchable(t), dbtest.KeyFile(t, 1)
		f.options.Encryption = encryption.File(keys)
		for _, ids := range [][]int{{1}, {1, 2}} {
			dbtest.WriteKeys(t, keys, ids...)
			s := f.open()
			time.Sleep(time.Minute)
			use, err := s.DB().KeyUse(t.Context())
			require.NoError(t, err)
			require.Len(t, use, 1)
			assert.EqualValues(t, len(ids), use[0].Key)
			time.Sleep(23 * time.Hour)
			assert.Equal(t, len(ids), f.vacuumed())
			assert.False(t, f.readable())
			ledger.AssertState(t, s, "other", 3)
			require.NoError(t, s.DB().Close())
		}
	})
}

func TestNewKey_NoBackupHoldsPlaintext(t *testing.T) {
	command := func(f *searchable, args ...string) {
		var out strings.Builder
		require.Zero(f, cli.Run(f.Context(), args, strings.NewReader(""), io.Discard, &out), "%s", &out)
	}
	for name, write := range map[string]func(f *searchable, keys, to string){
		"BackupFile": func(f *searchable, _, to string) { dbtest.Must(f.T)(f.open().DB().BackupFile(f.Context(), to)) },
		"Backup": func(f *searchable, _, to string) {
			var b bytes.Buffer
			dbtest.Must(f.T)(f.open().DB().Backup(f.Context(), &b))
			require.NoError(f, os.WriteFile(to, b.Bytes(), 0o600))
		},
		"command": func(f *searchable, keys, to string) {
			before := dbfile.Killed(f, f.path)
			command(f, "backup", f.path, to, "-keys", keys)
			command(f, "backup", f.path, to, "-keys", keys)
			assert.True(f, bytes.Equal(before, dbfile.Killed(f, f.path)), "the command has changed the file")
		},
		"command after a kill": func(f *searchable, keys, to string) {
			f.options.Encryption = nil
			s := f.open()
			dbtest.AppendAll(f.T, s, "late", playing(1, privateText))
			f.kill(s)
			command(f, "backup", f.path, to, "-keys", keys)
		},
		"continuous": func(f *searchable, keys, to string) {
			dir := f.TempDir()
			f.options.Backup.Target = backup.Dir(dir)
			db := f.open().DB()
			require.Eventually(f, func() bool { return db.Stats().Continuous.Copies > 0 }, time.Minute, time.Millisecond)
			require.NoError(f, db.Close())
			require.NoError(f, filepath.Walk(dir, func(path string, info os.FileInfo, err error) error {
				if err == nil && !info.IsDir() {
					_, changes, _ := continuous.DecodeSegment(dbfile.Killed(f, path))
					assert.False(f, bytes.Contains(changes, []byte("booked")), "%s has a note in plaintext", path)
				}
				return err
			}))
			dbtest.Must(f.T)(backup.Restore(f.Context(), backup.Dir(dir), to, backup.Moment{}, encryption.File(keys)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			f, keys, to := newSearchable(t), dbtest.KeyFile(t, 1), dbtest.NewPath(t)
			f.options.Encryption = encryption.File(keys)
			write(f, keys, to)
			assert.False(t, holdsPrivateText(t, to))
			o := savepoint.Options{ReadOnly: true, Encryption: encryption.File(keys)}
			s := dbtest.OpenKind(t, to, o, ledger.Kind(10))
			assert.Contains(t, fmt.Sprint(dbtest.Records(t, s, "private")), privateText)
		})
	}
}

// A restore that starts from a full copy without encryption yields a file that is converted again.
func TestNewKey_RestoreFromAnOlderCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, target := newSearchable(t), backup.Dir(t.TempDir())
		f.options.Backup.Target = target
		for _, keys := range []encryption.Keys{nil, encryption.File(dbtest.KeyFile(t, 1))} {
			f.options.Encryption = keys
			s := f.open()
			time.Sleep(time.Minute)
			require.NoError(t, s.DB().Close())
		}
		require.NoError(t, f.open().DB().Close())
		f.path, f.options.Backup.Target = dbtest.NewPath(t), nil
		dbtest.Must(t)(backup.Restore(t.Context(), target, f.path, backup.Moment{}, f.options.Encryption))
		require.NoError(t, f.open().DB().Close())
		assert.False(t, f.readable())
	})
}
