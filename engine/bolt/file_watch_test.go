//go:build slow

package bolt

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// TestNewestPage_Overwritten checks that nothing is acknowledged after another program overwrites
// an open file, and that the other program's data is left unchanged.
func TestNewestPage_Overwritten(t *testing.T) {
	needsReplace(t)
	for name, content := range map[string]func(older, now []byte) []byte{
		"an older copy": func(older, _ []byte) []byte { return older },
		"an older copy, as long": func(older, now []byte) []byte {
			return append(bytes.Clone(older), make([]byte, max(0, len(now)-len(older)))...)
		},
		"another file": func(_, now []byte) []byte { return bytes.Repeat([]byte("text "), len(now)/5+1) },
		"zeros":        func(_, now []byte) []byte { return make([]byte, len(now)) },
		"nothing":      func(_, _ []byte) []byte { return nil },
	} {
		for mode, o := range map[string]config{"direct": {}, "journal": {journalBytes: 64 << 10}} {
			for _, idle := range []bool{false, true} {
				t.Run(name+"/"+mode+map[bool]string{true: "/idle"}[idle], func(t *testing.T) {
					long.OneIn(t, 3)
					path := sampleFile(t)
					older, err := os.ReadFile(path)
					require.NoError(t, err)
					e, err := openWith(path, o)
					require.NoError(t, err)
					for i := range uint64(30) {
						require.NoError(t, commitSteps(e, stepOf(writeOf("a", 8+i, 1))))
					}
					now, err := os.ReadFile(path)
					require.NoError(t, err)
					put := content(older, now)
					if e.journal != nil {
						e.journal.checkpointing.Lock() // a concurrent checkpoint's writes could not be undone
					}
					require.NoError(t, os.WriteFile(path, put, 0o600)) // the same file, as cp does it
					if e.journal != nil {
						e.journal.checkpointing.Unlock()
					}
					if !idle {
						err := commitSteps(e, stepOf(writeOf("a", 38, 1)))
						require.Error(t, err)
						require.NotErrorIs(t, err, engine.ErrInDoubt)
						require.ErrorIs(t, e.SetNote(t.Context(), "n", []byte("x")), engine.ErrNothingStored)
					}
					require.ErrorIs(t, e.Close(), engine.ErrStopped)
					have, err := os.ReadFile(path)
					require.NoError(t, err)
					require.True(t, bytes.Equal(put, have), "it was changed")
				})
			}
		}
	}
}

// TestNewestPage_OverwrittenReads checks that data that another program wrote into an open file is
// not served, whether or not a write was rejected first.
func TestNewestPage_OverwrittenReads(t *testing.T) {
	needsReplace(t)
	for mode, o := range map[string]config{"direct": {}, "journal": {journalBytes: 64 << 10}} {
		for _, idle := range []bool{false, true} {
			t.Run(mode+map[bool]string{true: "/idle"}[idle], func(t *testing.T) {
				path := sampleFile(t)
				older, err := os.ReadFile(path)
				require.NoError(t, err)
				e, err := openWith(path, o)
				require.NoError(t, err)
				require.NoError(t, commitSteps(e, stepOf(writeOf("new", 0, 1))))
				_, err = e.Vacuum(t.Context(), 0) // this empties the journal
				require.NoError(t, err)
				require.NoError(t, os.WriteFile(path, older, 0o600))
				if !idle {
					require.ErrorIs(t, commitSteps(e, stepOf(writeOf("new", 1, 1))), engine.ErrStopped)
				}
				_, loaded := e.Load(t.Context(), "new", engine.LoadRange{}, nil)
				scanned := e.Scan(t.Context(), "", "", 0, func(string, engine.Head) error { return nil })
				_, noted := e.Note(t.Context(), "none")
				for _, err := range []error{loaded, scanned, noted} {
					require.ErrorIs(t, err, engine.ErrStopped)
					require.ErrorContains(t, err, "another program has overwritten "+path)
				}
				require.ErrorIs(t, e.Close(), engine.ErrStopped)
			})
		}
	}
}

// TestNewestPage_OverwrittenMeanwhile overwrites the file while a checkpoint may be running. Close
// must report it.
func TestNewestPage_OverwrittenMeanwhile(t *testing.T) {
	needsReplace(t)
	t.Parallel()
	for range long.Pick(10, 50) {
		path := sampleFile(t)
		older, err := os.ReadFile(path)
		require.NoError(t, err)
		e, err := openWith(path, config{journalBytes: 64 << 10})
		require.NoError(t, err)
		for i := range uint64(30) {
			require.NoError(t, commitSteps(e, stepOf(writeOf("a", 8+i, 1))))
		}
		require.NoError(t, os.WriteFile(path, older, 0o600))
		require.Error(t, e.Close())
	}
}

// TestNewestPage_CutOff checks that a truncated file accepts no more writes.
func TestNewestPage_CutOff(t *testing.T) {
	needsReplace(t)
	for mode, o := range map[string]config{"direct": {}, "journal": {journalBytes: 64 << 10}} {
		for _, idle := range []bool{false, true} {
			t.Run(mode+map[bool]string{true: "/idle"}[idle], func(t *testing.T) {
				e, err := openWith(sampleFile(t), o)
				require.NoError(t, err)
				require.NoError(t, commitSteps(e, stepOf(writeOf("a", 8, 1))))
				require.NoError(t, os.Truncate(e.path, e.name.Size.Load()-4096))
				if !idle {
					require.Error(t, commitSteps(e, stepOf(writeOf("a", 9, 1)))) // bbolt may be the first that needs a page
				}
				require.ErrorIs(t, e.Close(), engine.ErrStopped)
			})
		}
	}
}

// TestNewestPage_GoneAtBegin truncates the file just as a read transaction begins, and then refills
// it. bbolt panics with its locks held. Running transactions must end, later calls must return the
// cause, and Close must return.
func TestNewestPage_GoneAtBegin(t *testing.T) {
	needsReplace(t)
	for mode, o := range map[string]config{"direct": {}, "journal": {journalBytes: 64 << 10}} {
		t.Run(mode, func(t *testing.T) {
			path := sampleFile(t)
			var hold, committing atomic.Bool
			var inside sync.WaitGroup
			goOn := make(chan struct{})
			wait := func() {
				inside.Done()
				<-goOn
			}
			o.hold.time = -1
			o.seams.read = func() {
				if hold.CompareAndSwap(true, false) {
					wait()
				}
			}
			o.seams.commit = func(tx *buckets.Tx) error {
				if committing.CompareAndSwap(true, false) {
					wait()
				}
				return tx.Commit()
			}
			older, err := os.ReadFile(path)
			require.NoError(t, err)
			e, err := openWith(path, o)
			require.NoError(t, err)
			var under sync.WaitGroup
			inside.Add(1)
			hold.Store(true)
			var readErr, writeErr error
			under.Go(func() { readErr = e.view(func(*buckets.Tx) error { return nil }) })
			inside.Wait()
			inside.Add(1)
			committing.Store(true)
			under.Go(func() { writeErr = e.SetNote(t.Context(), "n", []byte("x")) })
			inside.Wait()

			require.NoError(t, os.Truncate(path, 0))
			require.NotZero(t, e.handle.PageSize(), "the checkpointer asks for it, and does not read the file for that")
			_, err = e.Note(t.Context(), "n")
			require.ErrorIs(t, err, engine.ErrStopped)
			require.ErrorContains(t, err, path+" cannot be read")
			require.NoError(t, os.WriteFile(path, older, 0o600))
			close(goOn)
			under.Wait()
			require.NoError(t, readErr)
			require.ErrorIs(t, writeErr, engine.ErrInDoubt)
			_, err = e.Note(t.Context(), "n")
			require.ErrorIs(t, err, engine.ErrStopped)
			require.ErrorIs(t, commitSteps(e, stepOf(writeOf("a", 8, 1))), engine.ErrStopped)
			_ = e.Close()
		})
	}
}

// fileMoves are ways in which an open file loses its name. Each gets the file's
// directory, in which the file is f.db, and returns where the file is afterwards, "" if
// it is nowhere. path is what was opened, relative to the directory above.
var fileMoves = map[string]struct {
	path   string
	move   func(t *testing.T, dir string) string
	reason string
}{
	"removed": {"d/f.db", func(t *testing.T, dir string) string {
		require.NoError(t, os.Remove(dir+"/f.db"))
		return ""
	}, "was removed"},
	"renamed": {"d/f.db", func(t *testing.T, dir string) string {
		require.NoError(t, os.Rename(dir+"/f.db", dir+"/f.old"))
		return dir + "/f.old"
	}, "was renamed"},
	"replaced": {"d/f.db", func(t *testing.T, dir string) string {
		require.NoError(t, os.WriteFile(dir+"/backup", []byte("an older copy"), 0o600))
		require.NoError(t, os.Rename(dir+"/backup", dir+"/f.db"))
		return ""
	}, "was replaced"},
	"renamed and replaced": {"d/f.db", func(t *testing.T, dir string) string {
		require.NoError(t, os.Rename(dir+"/f.db", dir+"/f.old"))
		require.NoError(t, os.WriteFile(dir+"/f.db", []byte("an older copy"), 0o600))
		return dir + "/f.old"
	}, "is now a different file"},
	"removed, with another link": {"d/f.db", func(t *testing.T, dir string) string {
		require.NoError(t, os.Link(dir+"/f.db", dir+"/f.link"))
		require.NoError(t, os.Remove(dir+"/f.db"))
		return dir + "/f.link"
	}, "was renamed"},
	"directory renamed": {"d/f.db", func(t *testing.T, dir string) string {
		require.NoError(t, os.Rename(dir, dir+".old"))
		return dir + ".old/f.db"
	}, "was renamed"},
	"directory removed": {"d/f.db", func(t *testing.T, dir string) string {
		require.NoError(t, os.RemoveAll(dir))
		return ""
	}, "was removed"},
	"directory replaced by a file": {"d/f.db", func(t *testing.T, dir string) string {
		require.NoError(t, os.Rename(dir, dir+".old"))
		require.NoError(t, os.WriteFile(dir, nil, 0o600))
		return dir + ".old/f.db"
	}, "was renamed"},
	"symbolic link removed": {"soft.db", func(t *testing.T, dir string) string {
		require.NoError(t, os.Remove(dir+"/../soft.db"))
		return dir + "/f.db"
	}, "was renamed"},
	"symbolic link to another file": {"soft.db", func(t *testing.T, dir string) string {
		require.NoError(t, os.WriteFile(dir+"/other.db", nil, 0o600))
		require.NoError(t, os.Remove(dir+"/../soft.db"))
		require.NoError(t, os.Symlink("d/other.db", dir+"/../soft.db"))
		return dir + "/f.db"
	}, "is now a different file"},
	"symbolic link to itself": {"soft.db", func(t *testing.T, dir string) string {
		require.NoError(t, os.Remove(dir+"/../soft.db"))
		require.NoError(t, os.Symlink("soft.db", dir+"/../soft.db"))
		return dir + "/f.db"
	}, "was renamed"},
}

// movableFile makes a closed file d/f.db with a symbolic link to it, soft.db, in a new
// directory, which it returns.
func movableFile(t *testing.T) string {
	t.Helper()
	top, err := filepath.EvalSymlinks(t.TempDir())
	require.NoError(t, err)
	require.NoError(t, os.Mkdir(top+"/d", 0o700))
	require.NoError(t, os.Rename(sampleFile(t), top+"/d/f.db"))
	require.NoError(t, os.Symlink("d/f.db", top+"/soft.db"))
	return top
}

// TestFileName_Lost checks that no write is acknowledged to a file that the next Open would not
// find. If the file still exists, it contains everything that was acknowledged.
func TestFileName_Lost(t *testing.T) {
	needsReplace(t)
	writes := []func(e *Engine) error{
		func(e *Engine) error { return commitSteps(e, stepOf(writeOf("a", 9, 1))) },
		func(e *Engine) error {
			return commitSteps(e, stepOf(engine.Write{Machine: "b", Expect: 3, Purge: true}))
		},
		func(e *Engine) error { return e.SetNote(t.Context(), "n", []byte("x")) },
	}
	next := 0
	for name, c := range fileMoves {
		for mode, o := range map[string]config{"direct": {}, "journal": {journalBytes: 1 << 20}} {
			write := writes[next%len(writes)]
			next++
			t.Run(name+"/"+mode, func(t *testing.T) {
				long.OneIn(t, 3)
				top := movableFile(t)
				e, err := openWith(filepath.Join(top, c.path), o)
				require.NoError(t, err)
				require.NoError(t, commitSteps(e, stepOf(writeOf("a", 8, 1))))
				now := c.move(t, top+"/d")
				err = write(e)
				require.ErrorIs(t, err, engine.ErrInDoubt)
				require.ErrorIs(t, err, engine.ErrStopped)
				require.ErrorContains(t, err, c.reason)
				err = write(e)
				require.ErrorIs(t, err, engine.ErrNothingStored)
				require.ErrorIs(t, err, engine.ErrStopped)
				require.NotErrorIs(t, err, engine.ErrInDoubt)
				items, err := readAll(e, "a")
				require.NoError(t, err)
				require.Contains(t, strings.Join(items, "\n"), "event 9 of a")
				err = e.Close()
				require.ErrorIs(t, err, engine.ErrStopped)
				require.ErrorContains(t, err, c.reason)
				require.NoError(t, e.Close())
				if now == "" {
					return
				}
				again := openAt(t, now, o)
				have, err := readAll(again, "a")
				require.NoError(t, err)
				require.Subset(t, have, items[:len(items)-1])
			})
		}
	}
}

// TestFileName_LostBeforeClose checks that Close reports the loss if no write did.
func TestFileName_LostBeforeClose(t *testing.T) {
	needsReplace(t)
	for name, c := range fileMoves {
		for mode, o := range map[string]config{"direct": {}, "journal": {journalBytes: 1 << 20}} {
			t.Run(name+"/"+mode, func(t *testing.T) {
				top := movableFile(t)
				e, err := openWith(filepath.Join(top, c.path), o)
				require.NoError(t, err)
				require.NoError(t, commitSteps(e, stepOf(writeOf("a", 8, 1))))
				c.move(t, top+"/d")
				err = e.Close()
				require.ErrorIs(t, err, engine.ErrStopped)
				require.ErrorContains(t, err, c.reason)
			})
		}
	}
}

// TestFileName_Stays checks that writing continues as long as the path still resolves to the file.
func TestFileName_Stays(t *testing.T) {
	needsReplace(t)
	for name, c := range map[string]struct {
		path   string
		change func(top string) error
	}{
		"another working directory": {"d/f.db", func(string) error { return os.Chdir("/") }},
		"no permissions":            {"d/f.db", func(top string) error { return os.Chmod(top+"/d/f.db", 0) }},
		"another link removed":      {"d/f.db", func(top string) error { return errors.Join(os.Link(top+"/d/f.db", top+"/l"), os.Remove(top+"/l")) }},
		"a link in its place": {"d/f.db", func(top string) error {
			return errors.Join(os.Rename(top+"/d/f.db", top+"/f.db"), os.Symlink("../f.db", top+"/d/f.db"))
		}},
		"away and back": {"soft.db", func(top string) error {
			return errors.Join(os.Rename(top+"/d", top+"/e"), os.Rename(top+"/e", top+"/d"))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			top := movableFile(t)
			t.Chdir(top)
			e, err := openWith(c.path, config{journalBytes: 1 << 20})
			require.NoError(t, err)
			require.NoError(t, c.change(top))
			require.NoError(t, commitSteps(e, stepOf(writeOf("a", 8, 1))))
			require.NoError(t, e.SetNote(t.Context(), "n", []byte("x")))
			require.NoError(t, e.Close())
		})
	}
}
