package mirrors

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/remote/ownership"
	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/sys/safename"
	"github.com/liap-tui/savepoint/mirror"
)

// flaky is a mirror whose deletions fail while down is set.
type flaky struct {
	mirror.Mirror
	down atomic.Bool
}

func (f *flaky) Delete(ctx context.Context, name string) error {
	if f.down.Load() {
		return errors.New("down")
	}
	return f.Mirror.Delete(ctx, name)
}

// A fixture is a database with one mirror.
type fixture struct {
	*testing.T
	mirror *flaky
	env    Env
}

func run(t *testing.T, test func(f *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		test(&fixture{t, &flaky{Mirror: mirror.Memory(1 << 20)}, Env{
			Notes: notes.Store{Engine: memory.New(), Log: slog.New(slog.DiscardHandler)},
			Claim: &ownership.Claim{Tag: [4]byte{1}},
			Seal: func(_ context.Context, _ string, snapshot []byte) ([]byte, error) {
				if string(snapshot) == "keyless" {
					return nil, errors.New("no key")
				}
				return append([]byte("sealed "), snapshot...), nil
			},
			Writable: func() error { return nil },
		}})
	})
}

func (f *fixture) open() *Set {
	x, err := Open(f.Context(), []mirror.Mirror{f.mirror}, f.env)
	require.NoError(f, err)
	f.Cleanup(func() { crash(x) })
	synctest.Wait()
	return x
}

// crash stops x without storing anything.
func crash(x *Set) {
	x.all[0].End()
	synctest.Wait()
}

// find returns the snapshot that a rebuild of the machine key would get, or "" if there is none.
func (f *fixture) find(x *Set) string {
	synctest.Wait()
	c, err := x.Sources()[0].Find(f.Context(), "cards", "g", engine.All)
	if !errors.Is(err, fs.ErrNotExist) {
		require.NoError(f, err)
	}
	return string(c.Snapshot)
}

func (f *fixture) owed() []string {
	owed, err := owedNote.Read(f.Context(), f.env.Notes)
	require.NoError(f, err)
	return owed
}

var key = record.MachineKey("cards", "g")

func snapshot(seq uint64, state string) []engine.Snapshot {
	return []engine.Snapshot{{Seq: seq, Bytes: []byte(state)}}
}

func store(x *Set, state string) {
	x.Stored([]engine.Write{{Machine: key, Seq: 1, Snapshots: snapshot(1, state)}})
	synctest.Wait()
}

func TestSet_Stored(t *testing.T) {
	for name, c := range map[string]struct {
		write engine.Write
		want  string
	}{
		"latest snapshot":   {engine.Write{Snapshots: snapshot(2, "new"), Drop: []uint64{1}}, "sealed new"},
		"earlier snapshot":  {engine.Write{Snapshots: snapshot(0, "new")}, "sealed old"},
		"no snapshot":       {engine.Write{}, "sealed old"},
		"dropped snapshots": {engine.Write{Drop: []uint64{1}}, ""},
		"deleted":           {engine.Write{Snapshots: snapshot(2, "new"), Deleted: true}, ""},
		"missing key":       {engine.Write{Snapshots: snapshot(2, "keyless")}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(f *fixture) {
				x := f.open()
				store(x, "old")
				c.write.Machine = key
				c.write.Seq = 2
				x.Stored([]engine.Write{c.write})
				synctest.Wait()
				assert.Equal(f, c.want, f.find(f.open()))
			})
		})
	}
}

func TestSet_Forget_WaitsForAHealthyMirror(t *testing.T) {
	run(t, func(f *fixture) {
		x := f.open()
		store(x, "secret")
		require.NoError(f, x.Forget(f.Context(), f.Context(), key))
		_, err := f.mirror.Get(f.Context(), x.name(key))
		assert.ErrorIs(f, err, fs.ErrNotExist)
		assert.Empty(f, f.owed())
	})
}

func TestSet_Forget_SurvivesACrash(t *testing.T) {
	run(t, func(f *fixture) {
		x := f.open()
		store(x, "secret")
		f.mirror.down.Store(true)
		canceled, cancel := context.WithCancel(f.Context())
		cancel()
		require.NoError(f, x.Forget(canceled, f.Context(), key))
		crash(x)

		f.open().Close(f.Context(), f.Context())
		assert.Equal(f, []string{key}, f.owed(), "the mirror is still down")

		f.mirror.down.Store(false)
		f.env.ReadOnly = true
		assert.Equal(f, "sealed secret", f.find(f.open()), "a reader removes nothing")

		f.env.ReadOnly = false
		f.env.Writable = func() error { return engine.ErrStopped }
		x = f.open()
		assert.Empty(f, f.find(x))
		x.Close(f.Context(), f.Context())
		assert.Equal(f, []string{key}, f.owed(), "a stopped database stores nothing")

		f.env.Writable = func() error { return nil }
		f.open().Close(f.Context(), f.Context())
		assert.Empty(f, f.owed())
	})
}

func TestSet_Forget_LimitsThePendingRemovals(t *testing.T) {
	run(t, func(f *fixture) {
		var owed []string
		for i := range maxOwed - 1 {
			owed = append(owed, record.MachineKey("cards", fmt.Sprint(i)))
		}
		require.NoError(f, owedNote.Write(f.Context(), f.env.Notes, owed))
		f.mirror.down.Store(true)
		x := f.open()
		require.NoError(f, x.Forget(f.Context(), f.Context(), key))
		assert.ErrorContains(f, x.Forget(f.Context(), f.Context(), key+"2"), "repair the mirror")
		assert.Len(f, f.owed(), maxOwed)
	})
}

func TestOpen_FailsIfThePendingRemovalsAreCorrupt(t *testing.T) {
	run(t, func(f *fixture) {
		require.NoError(f, f.env.Notes.Engine.SetNote(f.Context(), "mirrors", []byte("\xc1")))
		_, err := Open(f.Context(), []mirror.Mirror{f.mirror}, f.env)
		assert.ErrorIs(f, err, engine.ErrCorrupt)
	})
}

func TestSet_ACopyReadsEarlierNamesButWritesItsOwn(t *testing.T) {
	run(t, func(f *fixture) {
		require.NoError(f, f.mirror.Put(f.Context(), safename.FirstPath("cards", "g"), []byte("untagged")))
		assert.Empty(f, f.find(f.open()), "the database has always had a tag")
		f.env.Claim.Untagged = true
		original := f.open()
		assert.Equal(f, "untagged", f.find(original))
		store(original, "original")

		f.env.Claim = &ownership.Claim{Tag: [4]byte{2}, Older: [][4]byte{{1}}, Untagged: true}
		x := f.open()
		assert.Equal(f, "sealed original", f.find(x))
		store(x, "copy")
		assert.Equal(f, "sealed original", f.find(original))

		earlier := x.Earlier(f.Context(), key)
		require.Len(f, earlier, 2)
		require.NoError(f, RemoveEarlier(f.Context(), earlier[:1]))
		assert.Equal(f, "untagged", f.find(original))
		assert.Equal(f, "sealed copy", f.find(x))
		f.mirror.down.Store(true)
		assert.ErrorContains(f, RemoveEarlier(f.Context(), earlier[1:]), "a mirror still has a snapshot")
	})
}
