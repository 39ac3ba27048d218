//go:build slow

package continuous_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/test/fakestore"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/salvage"
)

type chat struct{ Words []int }

type word struct{ N int }

func (w word) Apply(c *chat, _ savepoint.Meta) error {
	c.Words = append(c.Words, w.N)
	return nil
}

// chatKind takes no snapshots by itself, so that only the test changes the file.
func chatKind() savepoint.Kind[chat] {
	return savepoint.Kind[chat]{
		Name:       "chat",
		Events:     savepoint.Events[chat]{"word": word{}},
		Unrecorded: true,
		Snapshot:   savepoint.SnapshotPolicy{Events: -1, Every: -1, Keep: -1, OnClose: savepoint.Off},
	}
}

// describe returns the states, records and snapshots of all chats.
func describe(t *testing.T, s *savepoint.Store[chat]) string {
	t.Helper()
	var b strings.Builder
	for head, err := range s.List(t.Context(), savepoint.ListOptions{}) {
		require.NoError(t, err)
		st, err := s.Load(t.Context(), head.ID)
		require.NoError(t, err)
		fmt.Fprintln(&b, head.ID, st.Value)
		for rec, err := range s.Events(t.Context(), head.ID, savepoint.EventRange{InFile: true}) {
			fmt.Fprintln(&b, " record", rec.Seq, rec.Pos, rec.Event, err != nil)
		}
		for snap, err := range s.Snapshots(t.Context(), head.ID, savepoint.SnapshotRange{}) {
			require.NoError(t, err)
			fmt.Fprintln(&b, " snapshot", snap.Seq)
		}
	}
	return b.String()
}

// withoutSnapshots removes the snapshots from a description.
func withoutSnapshots(contents string) string {
	return regexp.MustCompile(`(?m)^ snapshot.*\n`).ReplaceAllString(contents, "")
}

// point is a state that a server's database had.
type point struct {
	contents string
	pos      uint64
	time     time.Time
}

// server is a database with a continuous backup, which it can be restored from.
type server struct {
	*savepoint.Store[chat]
	t      *testing.T
	path   string
	target *fakestore.Memory
	opt    savepoint.Options
	words  int
	pos    uint64 // of the latest record
}

func newServer(t *testing.T, journal int64) *server {
	s := &server{t: t, path: filepath.Join(t.TempDir(), "games.db"), target: &fakestore.Memory{}}
	s.opt = savepoint.Options{Journal: journal, Archive: archive.Dir(t.TempDir()), Logger: slog.New(slog.DiscardHandler),
		Backup: backup.Options{Target: s.target}}
	return s
}

func openChats(t *testing.T, path string, o savepoint.Options) *savepoint.Store[chat] {
	t.Helper()
	tick()
	db, err := savepoint.Open(path, &o)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, db.Close()) })
	s, err := savepoint.Register(db, chatKind())
	require.NoError(t, err)
	return s
}

// start opens the database and waits until it can be restored.
func (s *server) start() {
	s.Store = openChats(s.t, s.path, s.opt)
	require.Eventually(s.t, func() bool { return !s.DB().Stats().Continuous.Incomplete }, time.Minute, time.Millisecond)
}

func (s *server) stop() {
	tick()
	require.NoError(s.t, s.DB().Close())
	tick()
}

// fullCopy restarts the server and lets it make a full copy.
func (s *server) fullCopy() {
	s.stop()
	every := s.opt.Backup.Every
	s.opt.Backup.Every = time.Millisecond
	s.start()
	s.awaitCopies(0)
	s.stop()
	s.opt.Backup.Every = every
	s.start()
}

// awaitCopies waits for n full copies that begin after the call. A prune keeps at least two.
func (s *server) awaitCopies(n int64) {
	want := s.DB().Stats().Continuous.Copies + 1 + n
	require.Eventually(s.t, func() bool { return s.DB().Stats().Continuous.Copies >= want }, time.Minute, time.Millisecond)
}

// say appends n records in one transaction.
func (s *server) say(id string, n int) point {
	tick()
	head, err := s.Update(s.t.Context(), id, func(m *savepoint.Machine[chat]) (err error) {
		for range n {
			s.words++
			err = errors.Join(err, m.Append(word{s.words}))
		}
		return err
	})
	require.NoError(s.t, err)
	s.pos = head.Pos
	return s.now()
}

func (s *server) now() point {
	tick()
	p := point{describe(s.t, s.Store), s.pos, time.Now()}
	tick()
	return p
}

// generation returns the name of the latest generation.
func (s *server) generation() string {
	all, err := backup.List(s.t.Context(), s.target)
	require.NoError(s.t, err)
	return all[len(all)-1].Name
}

// restored returns the contents of the database at a point in time.
func (s *server) restored(when backup.Moment) (string, error) {
	path := filepath.Join(filepath.Dir(s.path), "restored.db")
	if _, err := backup.Restore(s.t.Context(), s.target, path, when); err != nil {
		require.ErrorAs(s.t, err, new(*backup.MomentError))
		require.NoFileExists(s.t, path)
		return "", err
	}
	defer os.Remove(path)
	chats := openChats(s.t, path, savepoint.Options{ReadOnly: true})
	defer chats.DB().Close()
	return describe(s.t, chats), nil
}

func (s *server) requireRestores(when backup.Moment, want point) {
	s.t.Helper()
	got, err := s.restored(when)
	require.NoError(s.t, err)
	require.Equal(s.t, want.contents, got, "%v", when)
}

func (s *server) requireFails(when backup.Moment) *backup.MomentError {
	s.t.Helper()
	_, err := s.restored(when)
	var e *backup.MomentError
	require.ErrorAs(s.t, err, &e, "%v", when)
	return e
}

// rollBack replaces the stopped server's file with a state from its current history.
func (s *server) rollBack(when backup.Moment) {
	when.Generation = s.generation()
	require.NoError(s.t, os.Remove(s.path))
	r, err := backup.Restore(s.t.Context(), s.target, s.path, when)
	require.NoError(s.t, err)
	s.pos = r.Moment.Pos
}

func (s *server) salvage() {
	damaged := filepath.Join(s.t.TempDir(), "damaged.db")
	require.NoError(s.t, os.Rename(s.path, damaged))
	_, err := salvage.File(s.t.Context(), damaged, s.path, nil)
	require.NoError(s.t, err)
}

// withoutBackup appends a record to the stopped server's file in a run that has no backup.
func (s *server) withoutBackup(id string) point {
	o := s.opt
	o.Backup = backup.Options{}
	s.Store = openChats(s.t, s.path, o)
	defer s.stop()
	return s.say(id, 1)
}

// edits are the operations that change a chat without taking a position.
var edits = []struct {
	name string
	do   func(s *server, id string) error
}{
	{"purge", func(s *server, id string) error { return s.Purge(s.t.Context(), id) }},
	{"redact", func(s *server, id string) error {
		st, err := s.Load(s.t.Context(), id)
		if err != nil {
			return err
		}
		s.words++
		return s.RedactWith(s.t.Context(), id, []uint64{st.Seq}, func(r *savepoint.Record[chat]) error {
			r.Event = word{-s.words}
			return nil
		}, savepoint.RedactOptions[chat]{State: func(c *chat, _ savepoint.Meta) error {
			c.Words[len(c.Words)-1] = -s.words
			return nil
		}})
	}},
	{"compact", func(s *server, id string) error {
		_, err := s.Compact(s.t.Context(), id, savepoint.Latest())
		return err
	}},
	{"unarchive", func(s *server, id string) error {
		_, err := s.Unarchive(s.t.Context(), id)
		return err
	}},
	{"snapshot", func(s *server, id string) error {
		_, err := s.Snapshot(s.t.Context(), id)
		return err
	}},
}

// TestRestore_Random writes to, edits, restarts, salvages and rolls back a database at random, and
// then restores every state of its current history.
//
//  1. With the generation named, each state is restored exactly, by its time and by its position.
//  2. Without it, the result is the same or a HistoriesError.
//  3. After a prune, the result is the same or an error, and the latest state can be restored.
func TestRestore_Random(t *testing.T) {
	t.Parallel()
	type state struct {
		point
		record  bool // a write took its position
		changed bool // a write or an edit produced it
		unsure  bool // it or the next record was written without a backup
	}
	for seed := range long.Seeds(t, long.N(t, long.Pick(1, 6), 300)) {
		synctest.Test(t, func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 0))
			s := newServer(t, -int64(seed%3/2))
			s.start()
			states := []state{{point: s.say("a", 1), record: true, changed: true}}
			for range 30 {
				id, last := string(rune('a'+rng.IntN(2))), states[len(states)-1]
				switch n := rng.IntN(20); {
				case n < 6:
					states = append(states, state{point: s.say(id, 1+rng.IntN(2)), record: true, changed: true})
					continue
				case n < 13:
					_ = edits[rng.IntN(len(edits))].do(s, id) // The chat may not exist, or have nothing to edit.
				case n < 15:
					s.fullCopy()
				case n < 16:
					s.stop()
					for i := range states {
						states[i].unsure = states[i].unsure || states[i].pos == last.pos
					}
					states = append(states, state{point: s.withoutBackup(id), record: true, unsure: true})
					s.start()
				case n < 17:
					s.stop()
					s.salvage()
					s.start()
				default:
					i := rng.IntN(len(states))
					if states[i].unsure {
						continue
					}
					when := backup.Moment{Time: states[i].time}
					if states[i].record && rng.IntN(2) == 0 {
						when = backup.Moment{Pos: states[i].pos}
					}
					s.stop()
					s.rollBack(when)
					s.start()
					states, last = states[:i+1], states[i]
					require.Equal(t, last.contents, s.now().contents, "rolled back to %v", when)
				}
				now := s.now()
				states = append(states, state{point: now, changed: withoutSnapshots(now.contents) != withoutSnapshots(last.contents) && now.pos == last.pos})
			}
			s.stop()

			for _, pruned := range []bool{false, true} {
				if pruned {
					_, err := backup.Prune(t.Context(), s.target, 1+rng.IntN(3), 0)
					require.NoError(t, err)
				}
				generation := s.generation()
				s.requireRestores(backup.Moment{Generation: generation}, states[len(states)-1].point)
				for i, st := range states {
					moments := []backup.Moment{{Time: st.time}}
					if st.record {
						moments = append(moments, backup.Moment{Pos: st.pos})
					}
					for _, when := range moments {
						for _, when.Generation = range []string{generation, ""} {
							if when.Generation == "" && (pruned || !st.changed) {
								continue
							}
							got, err := s.restored(when)
							want := st.contents
							if pruned && when.Pos > 0 {
								want, got = withoutSnapshots(want), withoutSnapshots(got)
							}
							if err == nil {
								require.Equal(t, want, got, "state %d, %v, pruned: %v", i, when, pruned)
							} else if !pruned && !st.unsure && (when.Generation != "" || !errors.As(err, new(*backup.HistoriesError))) {
								require.NoError(t, err, "state %d", i)
							}
						}
					}
				}
			}
		})
	}
}

// TestRestore_BeforeEdit restores the position of a record that an edit and a full copy follow.
func TestRestore_BeforeEdit(t *testing.T) {
	t.Parallel()
	for _, edit := range edits {
		t.Run(edit.name, func(t *testing.T) {
			long.Sample(t, edit.name == "purge" || edit.name == "redact" || long.Race())
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := newServer(t, 0)
				s.opt.Backup.Every = 5 * time.Millisecond
				s.start()
				if s.say("a", 2); edit.name == "unarchive" {
					_, err := s.Compact(t.Context(), "a", savepoint.Latest())
					require.NoError(t, err)
				}
				before := s.say("a", 1)
				require.NoError(t, edit.do(s, "a"))
				after := s.now()
				require.NotEqual(t, before.contents, after.contents)
				s.awaitCopies(2)
				s.stop()
				s.requireRestores(backup.Moment{Pos: before.pos}, before)
				s.requireRestores(backup.Moment{Time: before.time}, before)
				s.requireRestores(backup.Moment{Pos: after.pos, Time: after.time}, after)
				s.requireRestores(backup.Moment{}, after)

				_, err := backup.Prune(t.Context(), s.target, 1, 0)
				require.NoError(t, err)
				if edit.name == "snapshot" { // It changes neither the records nor the state.
					s.requireRestores(backup.Moment{Pos: before.pos}, after)
					return
				}
				e := s.requireFails(backup.Moment{Pos: before.pos})
				assert.ErrorContains(t, e, "may include a later purge")
				require.NotNil(t, e.First)
				s.requireRestores(*e.First, after)
			})
		})
	}
}

// TestRestore_CopyAtPosition checks that a full copy stands in for its position if it is known that
// no edit preceded it, and only then.
func TestRestore_CopyAtPosition(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, 0)
		s.opt.Backup.Every = 5 * time.Millisecond
		s.start()
		s.say("b", 1)
		require.NoError(t, s.Purge(t.Context(), "b"))
		last := s.say("a", 1)
		s.awaitCopies(2)
		s.stop()
		_, err := backup.Prune(t.Context(), s.target, 1, 0)
		require.NoError(t, err)
		s.requireRestores(backup.Moment{Pos: last.pos}, last)

		s.target = &fakestore.Memory{}
		s.opt.Backup.Target = s.target
		s.start()
		s.stop()
		s.requireRestores(*s.requireFails(backup.Moment{Pos: last.pos}).First, last)
	})
}

// TestRestore_LastPositionAfterClose restores the last position from a full copy that contains the
// snapshots and state digests that Close stores.
func TestRestore_LastPositionAfterClose(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		target, closing := &fakestore.Memory{}, make(chan struct{})
		target.SetFault(func(_ int, _, _ string, b []byte) ([]byte, error) { <-closing; return b, nil })
		g := openGames(t, filepath.Join(t.TempDir(), "games.db"), savepoint.Options{Backup: backup.Options{Target: target}})
		last := g.play(t, 10)
		want := g.contents(t)
		_, err := g.Snapshot(t.Context(), last.ID)
		require.NoError(t, err)
		close(closing)
		require.NoError(t, g.db.Close())
		restored, _ := restore(t, target, backup.Moment{Pos: last.Pos})
		assert.Equal(t, want, contents(t, restored))
	})
}

func TestRestore_InsideTransaction(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, 0)
		s.start()
		s.say("b", 1)
		require.NoError(t, s.Purge(t.Context(), "b"))
		before := s.now()
		after := s.say("a", 3)
		s.stop()
		e := s.requireFails(backup.Moment{Pos: after.pos - 1})
		assert.ErrorContains(t, e, "inside a transaction")
		s.requireRestores(*e.Nearest, before)
		s.requireRestores(backup.Moment{Pos: after.pos}, after)
	})
}

// TestRestore_SameTimeAgain rolls back repeatedly to a time between the start of a run and its
// first record. Only that run's generation contains the state.
func TestRestore_SameTimeAgain(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]func(s *server){
		"records from before the opening": func(s *server) { s.withoutBackup("a"); s.start() },
		"an edit":                         func(s *server) { s.start(); require.NoError(s.t, s.Purge(s.t.Context(), "a")) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newServer(t, 0)
				s.start()
				s.say("a", 1)
				s.stop()
				prepare(s)
				want := s.now()
				for range 3 {
					s.say("b", 1)
					s.stop()
					s.rollBack(backup.Moment{Time: want.time})
					s.start()
					require.Equal(t, want.contents, s.now().contents)
				}
			})
		})
	}
}

// TestRestore_WithoutBackup asks for a time at which the database ran without its backup. Neither
// an older state nor an abandoned history is an answer.
func TestRestore_WithoutBackup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, 0)
		s.start()
		first := s.say("a", 1)
		s.say("a", 1)
		s.stop()
		s.rollBack(backup.Moment{Pos: first.pos})
		s.start()
		saved := s.say("b", 1)
		s.stop()
		unsaved := s.withoutBackup("b")
		s.start()
		s.stop()
		e := s.requireFails(backup.Moment{Time: unsaved.time, Generation: s.generation()})
		s.requireRestores(*e.Nearest, saved)
		assert.ErrorAs(t, s.requireFails(backup.Moment{Time: unsaved.time}), new(*backup.HistoriesError))
	})
}

// lossy is a target that drops what it gets while lost is set.
type lossy struct {
	backup.Target
	lost atomic.Bool
}

func (l *lossy) Put(ctx context.Context, name string, b []byte) error {
	if l.lost.Load() {
		return nil
	}
	return l.Target.Put(ctx, name, b)
}

// TestRestore_AfterTheLastBackedUpRecord asks for a time between a crash and the next start. The
// last record reached the backup only at that start, so the state before it is not an answer.
func TestRestore_AfterTheLastBackedUpRecord(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, 0)
		target := &lossy{Target: s.target}
		s.opt.Backup.Target = target
		s.start()
		saved := s.say("a", 1)
		require.Eventually(t, func() bool {
			got, _ := s.restored(backup.Moment{})
			return got == saved.contents
		}, time.Minute, 10*time.Millisecond)
		target.lost.Store(true)
		unsaved := s.say("a", 1)
		s.stop()
		target.lost.Store(false)
		s.start()
		s.stop()
		e := s.requireFails(backup.Moment{Time: unsaved.time})
		s.requireRestores(*e.Nearest, saved)
		s.requireRestores(backup.Moment{}, unsaved)
	})
}

// TestRestore_EditedAfterRollback checks that an edit gives a rolled-back file a history of its
// own.
func TestRestore_EditedAfterRollback(t *testing.T) {
	t.Parallel()
	for name, every := range map[string]time.Duration{"in the log": time.Hour, "in a full copy": 5 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "in the log" || long.Race())
			synctest.Test(t, func(t *testing.T) {
				s := newServer(t, 0)
				s.opt.Backup.Every = every
				s.start()
				first := s.say("a", 1)
				abandoned := s.say("b", 1)
				s.stop()
				s.rollBack(backup.Moment{Pos: first.pos})
				s.start()
				s.stop()
				s.requireRestores(backup.Moment{}, abandoned)

				s.start()
				require.NoError(t, s.Purge(t.Context(), "a"))
				purged := s.now()
				if every < time.Hour {
					s.awaitCopies(2)
				}
				s.stop()
				s.start()
				s.stop()
				var several *backup.HistoriesError
				require.ErrorAs(t, s.requireFails(backup.Moment{}), &several)
				require.Len(t, several.Histories, 2)
				s.requireRestores(several.Histories[0].Newest, purged)
				s.requireRestores(several.Histories[1].Newest, abandoned)
				s.requireRestores(backup.Moment{Pos: first.pos}, first)
			})
		})
	}
}

// TestRestore_CopyInBetween opens a copy from before an edit between two runs of the database.
func TestRestore_CopyInBetween(t *testing.T) {
	t.Parallel()
	for name, journal := range map[string][2]int64{"journal": {0, 0}, "no journal": {-1, -1}, "journal added": {-1, 0}, "journal removed": {0, -1}} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "journal" || long.Race())
			synctest.Test(t, func(t *testing.T) {
				s := newServer(t, journal[0])
				s.start()
				s.say("a", 1)
				other := *s
				other.path = filepath.Join(t.TempDir(), "copy.db")
				_, err := s.DB().BackupFile(t.Context(), other.path)
				require.NoError(t, err)
				require.NoError(t, s.Purge(t.Context(), "a"))
				purged := s.now()
				s.stop()
				other.start()
				other.stop()
				between := time.Now()
				s.opt.Journal = journal[1]
				s.start()
				s.stop()
				s.requireRestores(backup.Moment{Time: between}, purged)
			})
		})
	}
}

// TestRestore_CopyAfterwards opens a copy from the middle of the first run after the second one.
// The copy does not continue the first run, so the edits of the second run still count.
func TestRestore_CopyAfterwards(t *testing.T) {
	t.Parallel()
	for _, journal := range []int64{0, -1} {
		synctest.Test(t, func(t *testing.T) {
			s := newServer(t, journal)
			s.start()
			s.say("a", 1)
			s.say("b", 1)
			other := *s
			other.path = filepath.Join(t.TempDir(), "copy.db")
			_, err := s.DB().BackupFile(t.Context(), other.path)
			require.NoError(t, err)
			require.NoError(t, s.Purge(t.Context(), "a"))
			s.stop()
			s.start()
			require.NoError(t, s.Purge(t.Context(), "b"))
			purged := s.now()
			s.stop()
			other.start()
			other.stop()
			s.requireRestores(backup.Moment{Time: purged.time}, purged)
		})
	}
}

// TestPrune_KeepsWhatTheFileLacks replaces the file and lets it make full copies past KeepFor.
func TestPrune_KeepsWhatTheFileLacks(t *testing.T) {
	t.Parallel()
	for name, replace := range map[string]func(s *server, first point){
		"rolled back and idle":    func(s *server, first point) { s.rollBack(backup.Moment{Pos: first.pos}); s.start() },
		"rolled back and written": func(s *server, first point) { s.rollBack(backup.Moment{Pos: first.pos}); s.start(); s.say("c", 1) },
		"salvaged and written":    func(s *server, _ point) { s.salvage(); s.start(); s.say("c", 1) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newServer(t, 0)
				s.start()
				first := s.say("a", 1)
				last := s.say("b", 3)
				s.stop()
				generation := s.generation()
				s.opt.Backup.Every, s.opt.Backup.Keep, s.opt.Backup.KeepFor = time.Millisecond, 1, time.Nanosecond
				replace(s, first)
				s.awaitCopies(3)
				now := s.now()
				s.stop()
				s.requireRestores(backup.Moment{Generation: generation}, last)
				s.requireRestores(backup.Moment{Generation: generation, Pos: last.pos}, last)
				s.requireRestores(backup.Moment{Generation: s.generation()}, now)
			})
		})
	}
}

// TestRestore_UnreachableAtStart asks for a time at which a new generation could not be stored yet.
// The previous generation's last state is no answer.
func TestRestore_UnreachableAtStart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, -1)
		s.start()
		s.say("a", 1)
		s.stop()
		reachable := make(chan struct{})
		s.target.SetFault(func(_ int, _, _ string, b []byte) ([]byte, error) { <-reachable; return b, nil })
		s.Store = openChats(t, s.path, s.opt)
		between := s.say("a", 1)
		s.say("a", 1)
		close(reachable)
		s.stop()
		_, err := backup.Prune(t.Context(), s.target, 3, time.Hour)
		require.NoError(t, err)
		s.requireFails(backup.Moment{Time: between.time})
	})
}
