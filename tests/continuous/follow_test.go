//go:build slow

package continuous_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/internal/test/fakestore"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// uplink is one server's connection to a target. Once it is cut, the server's writes seem to
// succeed but do not arrive.
type uplink struct {
	backup.Target
	term uint64

	mu   sync.Mutex
	late map[string][]byte // segments since the cut; nil before it
}

func (u *uplink) LeaseTerm() (uint64, error) { return u.term, nil }

func (u *uplink) Put(ctx context.Context, name string, data []byte) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.late == nil {
		return u.Target.Put(ctx, name, data)
	}
	if strings.Contains(name, "/log/") {
		u.late[name] = bytes.Clone(data)
	}
	return nil
}

func (u *uplink) Delete(ctx context.Context, name string) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.late == nil {
		return u.Target.Delete(ctx, name)
	}
	return nil
}

// fleet is a server that keeps losing its disk. It needs the clock of testing/synctest.
type fleet struct {
	*server
	uplink *uplink
	leased bool
	terms  uint64
}

func newFleet(t *testing.T, journal int64) *fleet { return &fleet{server: newServer(t, journal)} }

// boot opens the database, and reports whether it continues the log without a full copy.
func (f *fleet) boot() (continued bool) {
	if f.uplink = (&uplink{Target: f.target}); f.leased {
		f.terms++
		f.uplink.term = f.terms
	}
	f.opt.Backup.Target = f.uplink
	f.start()
	return f.DB().Stats().Continuous.Copies == 0
}

func (f *fleet) flush() {
	require.Eventually(f.t, func() bool { return f.DB().Stats().Continuous.Waiting == 0 }, time.Minute, time.Millisecond)
	synctest.Wait()
}

// cut stores everything so far, and nothing after it.
func (f *fleet) cut() {
	f.flush()
	f.uplink.mu.Lock()
	defer f.uplink.mu.Unlock()
	f.uplink.late = map[string][]byte{}
}

// loseDisk runs unsaved after a cut, and removes the file. It returns the segments that never
// arrived.
func (f *fleet) loseDisk(unsaved func()) map[string][]byte {
	f.cut()
	if unsaved != nil {
		unsaved()
	}
	f.stop()
	require.NoError(f.t, os.Remove(f.path))
	return f.uplink.late
}

func (f *fleet) deliver(late map[string][]byte) {
	for name, b := range late {
		require.NoError(f.t, f.target.Put(f.t.Context(), name, b))
	}
}

// deliverTruncated stores half of the first of the late segments.
func (f *fleet) deliverTruncated(late map[string][]byte) {
	name := slices.Min(slices.Collect(maps.Keys(late)))
	f.deliver(map[string][]byte{name: late[name][:len(late[name])/2]})
}

func (f *fleet) restore(when backup.Moment) backup.Restored {
	f.t.Helper()
	r, err := backup.Restore(f.t.Context(), f.target, f.path, when)
	require.NoError(f.t, err)
	f.pos = r.Moment.Pos
	return r
}

// requireContinues writes a record, and checks that the latest state in the backup is the
// database's.
func (f *fleet) requireContinues() {
	f.t.Helper()
	want := f.say("new", 1)
	f.flush()
	f.requireRestores(backup.Moment{Generation: f.generation()}, want)
}

// TestFollow_Restored checks which restored files continue the log, and that the backup is right
// whether they do or not.
func TestFollow_Restored(t *testing.T) {
	t.Parallel()
	latest := backup.Moment{}
	for name, test := range map[string]struct {
		continues bool
		restore   func(f *fleet, early point)
	}{
		"latest": {true, func(f *fleet, _ point) { f.restore(latest) }},
		"a time after the end": {true, func(f *fleet, _ point) {
			f.restore(backup.Moment{Time: time.Now().Add(time.Hour)})
		}},
		"only read since": {true, func(f *fleet, _ point) {
			f.restore(latest)
			require.NoError(f.t, openChats(f.t, f.path, savepoint.Options{ReadOnly: true}).DB().Close())
		}},
		"restore of a restore": {true, func(f *fleet, _ point) {
			for range 3 {
				f.restore(latest)
				require.True(f.t, f.boot())
				f.loseDisk(nil)
			}
			f.restore(latest)
		}},
		"an earlier time":                   {false, func(f *fleet, early point) { f.restore(backup.Moment{Time: early.time}) }},
		"an earlier position":               {false, func(f *fleet, early point) { f.restore(backup.Moment{Pos: early.pos}) }},
		"the last position, before a purge": {false, func(f *fleet, _ point) { f.restore(backup.Moment{Pos: f.pos}) }},
		"the nearest to a position in a transaction": {false, func(f *fleet, _ point) {
			f.restore(*f.requireFails(backup.Moment{Pos: f.pos - 1}).Nearest)
		}},
		"a record without the backup": {false, func(f *fleet, _ point) {
			f.restore(latest)
			f.withoutBackup("a")
		}},
		"a purge without the backup or a journal": {false, func(f *fleet, _ point) {
			f.restore(latest)
			chats := openChats(f.t, f.path, savepoint.Options{Journal: -1})
			require.NoError(f.t, chats.Purge(f.t.Context(), "a"))
			require.NoError(f.t, chats.DB().Close())
		}},
		"salvaged": {false, func(f *fleet, _ point) {
			f.restore(latest)
			f.salvage()
		}},
		"another target": {false, func(f *fleet, _ point) {
			f.restore(latest)
			f.target = &fakestore.Memory{}
		}},
		"the log is lost since": {false, func(f *fleet, _ point) {
			f.restore(latest)
			maps.DeleteFunc(f.target.Objects, func(name string, _ []byte) bool { return strings.Contains(name, "/log/") })
		}},
	} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "latest" || name == "an earlier time" || name == "a record without the backup")
			synctest.Test(t, func(t *testing.T) {
				f := newFleet(t, 0)
				f.boot()
				f.say("b", 1)
				early := f.say("a", 2)
				f.say("a", 3)
				require.NoError(t, f.Purge(t.Context(), "b"))
				f.loseDisk(nil)
				test.restore(f, early)
				assert.Equal(t, test.continues, f.boot())
				f.requireContinues()
			})
		})
	}
}

// TestFollow_WithoutLog restores an encrypted full copy that no change follows, which needs no
// keys. The file has an era that no generation has, and continues the log unless it is salvaged.
func TestFollow_WithoutLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		keys := filepath.Join(t.TempDir(), "keys")
		require.NoError(t, os.WriteFile(keys, fmt.Appendf(nil, "1 %0*x\n", 2*encryption.SecretLen, 1), 0o600))
		f := newFleet(t, 0)
		f.opt.Encryption = encryption.File(keys)
		f.opt.Backup.Every, f.opt.Backup.Keep, f.opt.Backup.KeepFor = hour, 1, time.Nanosecond
		f.boot()
		want := f.say("a", 3)
		f.awaitCopies(0)
		f.loseDisk(nil)
		old := f.generation()
		require.Zero(t, f.restore(backup.Moment{}).Changes)
		e, err := bolt.Open(f.path, &bolt.Options{ReadOnly: true, Keys: f.opt.Encryption})
		require.NoError(t, err)
		history, err := e.History(t.Context())
		require.NoError(t, errors.Join(err, e.Close()))
		assert.NotContains(t, old, fmt.Sprintf("%016x", history.Eras[len(history.Eras)-1].ID))

		f.opt.Backup = backup.Options{}
		for range 3 {
			require.True(t, f.boot())
			require.Equal(t, want.contents, f.now().contents)
			want = f.say("a", 2)
			f.loseDisk(nil)
			_, err := backup.Restore(t.Context(), f.target, f.path, backup.Moment{}, f.opt.Encryption)
			require.NoError(t, err)
		}
		f.salvage() // Without the keys, a salvage begins no era.
		assert.False(t, f.boot())
	})
}

// TestFollow_LatePurge delivers a purge of the old server after the new one has taken over. It
// takes no position, so only the link shows that it is not part of the new history.
func TestFollow_LatePurge(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 0)
		f.boot()
		want := f.say("a", 2)
		late := f.loseDisk(func() { require.NoError(t, f.Purge(t.Context(), "a")) })
		between := time.Now()
		time.Sleep(time.Second)
		f.restore(backup.Moment{})
		require.True(t, f.boot())
		f.flush()
		f.deliver(late)
		f.requireRestores(backup.Moment{}, want)
		f.requireRestores(backup.Moment{Time: between}, want)
		f.requireRestores(backup.Moment{Time: between, Pos: want.pos}, want)
		f.requireContinues()
	})
}

// TestFollow_TruncatedSegment continues a log whose last segment is incomplete. Without a lease,
// only its contents show that it is not a second history.
func TestFollow_TruncatedSegment(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 0)
		f.boot()
		f.say("a", 2)
		f.deliverTruncated(f.loseDisk(func() { f.say("a", 5) }))
		require.NotEmpty(t, f.restore(backup.Moment{}).Missing)
		require.True(t, f.boot())
		want := f.say("b", 1)
		f.flush()
		f.requireRestores(backup.Moment{}, want)
	})
}

// TestFollow_Random loses the disk again and again. After each loss, the restored database has
// exactly what had reached the target, and in the end every state of its history can be restored.
func TestFollow_Random(t *testing.T) {
	t.Parallel()
	for seed := range long.Seeds(t, long.N(t, long.Pick(1, 4), 100)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { loseDisks(t, rand.New(rand.NewPCG(seed, 2)), 15) })
		})
	}
}

func loseDisks(t *testing.T, rng *rand.Rand, losses int) {
	f := newFleet(t, []int64{0, 0, 0, -1}[rng.IntN(4)])
	f.leased = rng.IntN(3) > 0
	f.opt.Backup.Every = 10 * hour
	prunes := rng.IntN(3) == 0
	if prunes {
		f.opt.Backup.Keep, f.opt.Backup.KeepFor = 1, time.Nanosecond
	}
	record := func() point { return f.say(fmt.Sprint("chat-", rng.IntN(3)), 1+rng.IntN(3)) }
	write := func() point {
		id := fmt.Sprint("chat-", rng.IntN(3))
		if _, err := f.Load(t.Context(), id); err != nil || rng.IntN(3) > 0 {
			return record()
		}
		require.NoError(t, edits[rng.IntN(2)].do(f.server, id))
		return f.now()
	}
	f.boot()
	history := []point{record()}
	for range losses {
		for range rng.IntN(4) {
			switch history = append(history, write()); rng.IntN(8) {
			case 0:
				f.stop()
				f.boot()
			case 1:
				time.Sleep(12 * hour)
			}
		}
		var unsaved point
		late := f.loseDisk(func() {
			write()
			unsaved = record()
		})
		arrival := rng.IntN(5)
		if !f.leased && arrival > 2 { // Without a lease, they would make the latest state ambiguous.
			arrival = 0
		}
		switch arrival {
		case 1:
			f.deliver(late)
			history = append(history, unsaved)
		case 2:
			f.deliverTruncated(late)
		}
		r := f.restore(backup.Moment{})
		require.Equal(t, arrival == 2, r.Missing != "")
		if arrival == 3 {
			f.deliver(late)
		}
		time.Sleep(time.Millisecond)
		require.True(t, f.boot() || prunes, "the restored file continues the log")
		require.Equal(t, history[len(history)-1].contents, f.now().contents)
		if arrival > 1 {
			history = append(history, record())
		}
		if f.flush(); arrival == 4 {
			f.deliver(late)
		}
	}
	f.stop()
	if prunes {
		history = history[len(history)-1:]
		history[0].time = time.Now()
	}
	for _, p := range history {
		f.requireRestores(backup.Moment{Generation: f.generation(), Time: p.time}, p)
	}
}
