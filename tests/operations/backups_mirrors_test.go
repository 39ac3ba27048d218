package operations_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/mirror"
	"github.com/liap-tui/savepoint/report"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
)

// plainMirror is a mirror whose values a test can read and change. It calls a fault function before
// each method.
type plainMirror struct {
	mu     sync.Mutex
	values map[string][]byte
	fault  func(method, name string) error
}

func newPlainMirror() *plainMirror { return &plainMirror{values: map[string][]byte{}} }

func (m *plainMirror) before(method, name string) error {
	m.mu.Lock()
	fault := m.fault
	m.mu.Unlock()
	if fault == nil {
		return nil
	}
	return fault(method, name)
}

func (m *plainMirror) set(fault func(method, name string) error) {
	m.mu.Lock()
	m.fault = fault
	m.mu.Unlock()
}

func (m *plainMirror) Put(_ context.Context, name string, value []byte) error {
	if err := m.before("Put", name); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.values[name] = bytes.Clone(value)
	return nil
}

func (m *plainMirror) Get(_ context.Context, name string) ([]byte, error) {
	if err := m.before("Get", name); err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if v, ok := m.values[name]; ok {
		return bytes.Clone(v), nil
	}
	return nil, fs.ErrNotExist
}

func (m *plainMirror) Delete(_ context.Context, name string) error {
	if err := m.before("Delete", name); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.values, name)
	return nil
}

func (m *plainMirror) names() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Sorted(maps.Keys(m.values))
}

// mirrored returns a closed, mirrored file in which machine "a" has n events and a snapshot after
// every tenth. The snapshots and one event are corrupt, so the file alone cannot rebuild the state
// at the latest snapshot.
func mirrored(t *testing.T, m mirror.Mirror, n int) (path string, k savepoint.Kind[ledger.State]) {
	t.Helper()
	k = ledger.Kind(10)
	path = ledger.File(t, k, &savepoint.Options{Mirrors: []mirror.Mirror{m}}, n, "a", "b")
	dbfile.CorruptValues(t, path, "events", "a", 5)
	var snapshots []uint64
	for seq := 10; seq <= n; seq += 10 {
		snapshots = append(snapshots, uint64(seq))
	}
	dbfile.CorruptValues(t, path, "snapshots", "a", snapshots...)
	return path, k
}

// TestMirrors_Recover corrupts all snapshots of a machine and one of its events, so that it can
// only be rebuilt from a mirror. Recover stores its state, after which the mirror is no longer
// needed, and keeps the corrupt bytes. The test runs with each type of mirror.
func TestMirrors_Recover(t *testing.T) {
	for name, m := range map[string]mirror.Mirror{"memory": mirror.Memory(1 << 20), "directory": mirror.Dir(filepath.Join(t.TempDir(), "m")), "plain": newPlainMirror()} {
		t.Run(name, func(t *testing.T) {
			path, k := mirrored(t, m, 25)
			db, s := ledger.Reopen(t, path, k, nil)
			_, err := s.Load(t.Context(), "a")
			require.ErrorIs(t, err, savepoint.ErrQuarantined, "without the mirror")
			require.NoError(t, db.Close())

			o := &savepoint.Options{Mirrors: []mirror.Mirror{mirror.Memory(1), m}}
			db, s = ledger.Reopen(t, path, k, o)
			ledger.AssertState(t, s, "a", 25)
			assert.EqualValues(t, 1, db.Stats().Mirrors.Rebuilt)
			at, err := s.At(t.Context(), "a", savepoint.AtSeq(22))
			require.NoError(t, err)
			assert.Equal(t, ledger.After(22), at.Value, "an earlier point after the snapshot")
			_, err = s.At(t.Context(), "a", savepoint.AtSeq(15))
			require.ErrorIs(t, err, savepoint.ErrCorrupt, "a point before it")

			dry, err := s.Recover(t.Context(), "a", savepoint.RecoverOptions{DryRun: true})
			require.NoError(t, err)
			assert.Zero(t, dry.Restored)
			rep, err := s.Recover(t.Context(), "a", savepoint.RecoverOptions{Reason: "a bad disk"})
			require.NoError(t, err)
			assert.Equal(t, report.Recover{Kind: "ledger", ID: "a", To: "latest", Status: report.Restored, Source: "mirror", From: 20, Seq: 25, Time: rep.Time,
				Head: 25, Restored: 26, Replayed: 5, Tried: rep.Tried, Reason: "a bad disk", Took: rep.Took}, *rep)
			last := rep.Tried[len(rep.Tried)-1]
			assert.Equal(t, "from mirror 0: replayed up to record 0: it has no snapshot of the machine", last.String(), "the first mirror")
			require.NoError(t, db.Close())

			db, s = ledger.Reopen(t, path, k, nil)
			st, err := s.Load(t.Context(), "a")
			require.NoError(t, err, "without the mirror")
			assert.Equal(t, ledger.After(25), st.Value)
			bad := 0
			for info, err := range s.Snapshots(t.Context(), "a", savepoint.SnapshotRange{}) {
				require.NoError(t, err)
				if info.Err != nil {
					bad++
				}
			}
			assert.Equal(t, 2, bad, "the damaged snapshots are kept")
			assert.NotEmpty(t, ledger.History(t, s, "a", savepoint.EventRange{}).Gaps, "so is the damaged event")
			require.NoError(t, db.Close())
		})
	}
}

// TestMirrors_NextWrite loads a machine from a mirror and writes to it. The write stores a
// snapshot, so the mirror is no longer needed. The same holds under SnapshotOnly, where one corrupt
// snapshot loses the latest state.
func TestMirrors_NextWrite(t *testing.T) {
	for _, strategy := range dbtest.Strategies {
		t.Run(strategy.String(), func(t *testing.T) {
			m := newPlainMirror()
			k := ledger.Kind(10)
			k.Strategy = strategy
			o := &savepoint.Options{Mirrors: []mirror.Mirror{m}}
			path := filepath.Join(t.TempDir(), "game.db")
			db, s := ledger.Reopen(t, path, k, o)
			ledger.Write(t, s, "a", 1, 20)
			_, err := s.Snapshot(t.Context(), "a")
			require.NoError(t, err)
			var seqs []uint64
			for info, err := range s.Snapshots(t.Context(), "a", savepoint.SnapshotRange{}) {
				require.NoError(t, err)
				seqs = append(seqs, info.Seq)
			}
			require.NoError(t, db.Close())
			if strategy != savepoint.SnapshotOnly {
				dbfile.CorruptValues(t, path, "events", "a", 5)
			}
			dbfile.CorruptValues(t, path, "snapshots", "a", seqs...)

			db, s = ledger.Reopen(t, path, k, o)
			ledger.AssertState(t, s, "a", 20)
			ledger.Write(t, s, "a", 21, 21)
			require.NoError(t, db.Close())
			_, s = ledger.Reopen(t, path, k, nil)
			ledger.AssertState(t, s, "a", 21)
		})
	}
}

// TestMirrors_Lies checks that nothing from a mirror is used unless it is the machine's latest
// snapshot.
func TestMirrors_Lies(t *testing.T) {
	m := newPlainMirror()
	path, k := mirrored(t, m, 25)
	names := m.names()
	require.Len(t, names, 2)
	slices.SortFunc(names, func(a, b string) int { return strings.Compare(filepath.Base(a), filepath.Base(b)) })
	a, b := names[0], names[1]
	own, other := m.values[a], m.values[b]

	life := newPlainMirror() // the same machine in another file, with different moves
	db, s := ledger.Reopen(t, filepath.Join(t.TempDir(), "other.db"), k, &savepoint.Options{Mirrors: []mirror.Mirror{life}})
	ledger.Write(t, s, "a", 2, 21)
	require.NoError(t, db.Close())

	for name, lie := range map[string][]byte{"another machine": other, "another life": life.values[a], "nothing": nil, "a part": own[:len(own)/2],
		"a changed byte": append(append([]byte{}, own[:40]...), append([]byte{own[40] ^ 1}, own[41:]...)...), "noise": bytes.Repeat([]byte{0xff}, 5000)} {
		t.Run(name, func(t *testing.T) {
			m.values[a] = lie
			_, s := ledger.Reopen(t, dbfile.Copied(t, path), k, &savepoint.Options{Mirrors: []mirror.Mirror{m}})
			_, err := s.Load(t.Context(), "a")
			require.ErrorIs(t, err, savepoint.ErrQuarantined)
			_, err = s.At(t.Context(), "a", savepoint.AtSeq(22))
			require.ErrorIs(t, err, savepoint.ErrCorrupt)
			rep, err := s.Recover(t.Context(), "a", savepoint.RecoverOptions{})
			require.Error(t, err)
			assert.Equal(t, "mirror", rep.Tried[len(rep.Tried)-1].Source)
			ledger.AssertState(t, s, "b", 25)
		})
	}
}

// TestMirrors_Bad writes, reads, recovers and closes with one working mirror and others that fail,
// panic, exit their goroutine or block forever. Nothing waits for those, the working mirror
// receives everything, and the counters and Health report the failure.
func TestMirrors_Bad(t *testing.T) {
	for name, fault := range map[string]func(method, name string) error{
		"fails":       func(string, string) error { return faulty.ErrDisk },
		"panics":      func(string, string) error { panic("no") },
		"ends":        func(string, string) error { runtime.Goexit(); return nil },
		"blocks long": func(string, string) error { time.Sleep(2 * time.Hour); return faulty.ErrDisk },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				bad, good := newPlainMirror(), newPlainMirror()
				bad.set(fault)
				k := ledger.Kind(10)
				db, err := savepoint.Open(savepoint.Memory, &savepoint.Options{Mirrors: []mirror.Mirror{bad, good}})
				require.NoError(t, err)
				s, err := savepoint.Register(db, k)
				require.NoError(t, err)
				began := time.Now()
				ledger.Write(t, s, "a", 1, 1000)
				ledger.Write(t, s, "b", 1, 20)
				require.Zero(t, time.Since(began), "a write has waited")
				_, err = s.Delete(t.Context(), "b")
				require.NoError(t, err)
				time.Sleep(time.Minute)
				require.Len(t, good.names(), 1)
				st := db.Stats().Mirrors
				assert.Equal(t, 1, st.Failing)
				assert.NotEmpty(t, st.Error)
				assert.Positive(t, st.Stored)
				assert.Contains(t, db.Health().String(), "mirror")

				began = time.Now()
				require.NoError(t, s.Purge(t.Context(), "a"))
				assert.LessOrEqual(t, time.Since(began), time.Second)
				assert.Empty(t, good.names())
				began = time.Now()
				require.NoError(t, db.Close())
				assert.LessOrEqual(t, time.Since(began), 2*time.Second)
				time.Sleep(3 * time.Hour) // the blocked calls return
			})
		})
	}
}

// TestMirrors_Leave checks that deleted and purged machines are removed from the mirrors. If a
// mirror was unreachable during a purge, the machine is removed after the next start.
func TestMirrors_Leave(t *testing.T) {
	m := newPlainMirror()
	o := &savepoint.Options{Mirrors: []mirror.Mirror{m}}
	k := ledger.Kind(10)
	path := filepath.Join(t.TempDir(), "game.db")
	db, s := ledger.Reopen(t, path, k, o)
	for _, id := range []string{"deleted", "purged", "late", "stays"} {
		ledger.Write(t, s, id, 1, 10)
	}
	require.NoError(t, db.Close())
	require.Len(t, m.names(), 4)

	db, s = ledger.Reopen(t, path, k, o)
	_, err := s.Delete(t.Context(), "deleted")
	require.NoError(t, err)
	require.NoError(t, s.Purge(t.Context(), "purged"))
	assert.NotContains(t, strings.Join(m.names(), " "), "purged")
	assert.Len(t, slices.DeleteFunc(m.names(), func(n string) bool { return strings.HasPrefix(filepath.Base(n), "deleted") }), 2, "Purge waits for the mirror")
	m.set(func(string, string) error { return faulty.ErrDisk })
	require.NoError(t, s.Purge(t.Context(), "late"))
	require.NoError(t, db.Close())
	require.Len(t, m.names(), 2)

	m.set(nil)
	db, _ = ledger.Reopen(t, path, k, o)
	require.NoError(t, db.Close())
	require.Len(t, m.names(), 1)
	assert.Regexp(t, "^stays%", filepath.Base(m.names()[0]))

	m.set(func(method, _ string) error { // the note is gone: nothing was removed again
		if method == "Delete" {
			return errors.New("unexpected")
		}
		return nil
	})
	db, _ = ledger.Reopen(t, path, k, o)
	require.NoError(t, db.Close())
	assert.Zero(t, db.Stats().Mirrors.Failed)
}

// TestMirrors_RefusedRedact redacts more records than the engine accepts in one step. Nothing
// changes, so the mirror keeps the machine too.
func TestMirrors_RefusedRedact(t *testing.T) {
	m := newPlainMirror()
	o := &savepoint.Options{Engine: memory.NewLimited(engine.Limits{MaxItems: 64}), Mirrors: []mirror.Mirror{m}}
	db, s := ledger.Reopen(t, "limited", ledger.Kind(10), o)
	ledger.Write(t, s, "a", 1, 80)
	err := s.Redact(t.Context(), "a", ledger.FromTo(1, 80), func(*savepoint.Record[ledger.State]) error { return nil })
	dbtest.AssertError(t, err, savepoint.ErrTooLarge)
	require.NoError(t, db.Close())
	assert.Len(t, m.names(), 1)
}

// TestMirrors_DeletedSnapshot checks that the mirror does not bring back a manually deleted
// snapshot.
func TestMirrors_DeletedSnapshot(t *testing.T) {
	m := newPlainMirror()
	db, s := ledger.Reopen(t, savepoint.Memory, ledger.Kind(10), &savepoint.Options{Mirrors: []mirror.Mirror{m}})
	ledger.Write(t, s, "a", 1, 10)
	found, err := s.DeleteSnapshot(t.Context(), "a", 10)
	require.NoError(t, err)
	require.True(t, found)
	require.NoError(t, db.Close())
	assert.Empty(t, m.names())
}

// TestMirrors_Options checks that a nil mirror is rejected, and that a mirror set in a file or the
// environment is a directory.
func TestMirrors_Options(t *testing.T) {
	_, err := savepoint.Open(savepoint.Memory, &savepoint.Options{Mirrors: []mirror.Mirror{nil}})
	dbtest.AssertError(t, err, nil, "Options.Mirrors", "nil")

	one, two := filepath.Join(t.TempDir(), "one"), filepath.Join(t.TempDir(), "two")
	list, err := json.Marshal([]string{one, two})
	require.NoError(t, err)
	file, err := savepoint.FromFile(dbtest.WriteConfig(t, `{"snapshot": {"stores": `+string(list)+`}}`), nil)
	require.NoError(t, err)
	t.Setenv("SNAPSHOT_STORES", one+string(filepath.ListSeparator)+two)
	env, err := savepoint.FromEnv(&savepoint.Options{Mirrors: []mirror.Mirror{newPlainMirror()}})
	require.NoError(t, err)
	for _, o := range []*savepoint.Options{file, env} {
		assert.Equal(t, []mirror.Mirror{mirror.Dir(one), mirror.Dir(two)}, o.Mirrors)
	}
	assert.Contains(t, env.Sources(), "variable SNAPSHOT_STORES")
	t.Setenv("SNAPSHOT_STORES", "games")
	_, err = savepoint.FromEnv(nil)
	dbtest.AssertError(t, err, nil, "variable SNAPSHOT_STORES", "games", "not a directory path")
}
