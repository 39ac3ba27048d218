//go:build slow

package bolt

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/feedindex"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// indexSize returns the numbers of entries and pages in the index, whose pages must cover each
// position once.
func indexSize(t *testing.T, e *Engine) (entries, pages int) {
	t.Helper()
	require.NoError(t, e.view(func(tx *buckets.Tx) error {
		next := uint64(1)
		for _, key := range indexPagesIn(t, tx.Bolt, buckets.Positions) {
			require.Equal(t, next, key.First)
			next = key.Last + 1
			some, err := feedindex.ReadPage(tx, key, new(format.Joiner), nil)
			require.NoError(t, err)
			entries += len(some)
			pages++
		}
		require.LessOrEqual(t, len(indexPagesIn(t, tx.Bolt, buckets.Indexes)), pages)
		counters, err := layout.ParseCounters(tx.Counters.Get(buckets.CountersKey))
		require.Equal(t, counters.Pos+1, next)
		return err
	}))
	return entries, pages
}

// markers returns the seqs that the feed reports as trimmed, by machine.
func markers(t *testing.T, e *Engine) map[string][]uint64 {
	t.Helper()
	all := map[string][]uint64{}
	_, err := e.Feed(t.Context(), 0, 0, func(r engine.Record) error {
		if errors.Is(r.Err, engine.ErrTrimmed) {
			all[r.Machine] = append(all[r.Machine], r.Seq)
		}
		return nil
	})
	require.NoError(t, err)
	return all
}

func trimOf(machine string, seq, to uint64) engine.Write {
	return engine.Write{Machine: machine, Kind: 1, Schema: 2, Expect: seq, Seq: seq, TrimTo: to}
}

// playDay gives machine "kept" 10 events, and "trimmed" 2,000, of which it keeps the latest 100. A
// third machine gets 2,000 and is purged.
func playDay(t *testing.T, e *Engine, day uint64) {
	t.Helper()
	seq := 2000 * (day + 1)
	commitBolt(t, e, writeOf("kept", 10*day, 10), writeOf("trimmed", seq-2000, 2000), writeOf("purged", 0, 2000))
	commitBolt(t, e, trimOf("trimmed", seq, seq-100), engine.Write{Machine: "purged", Expect: 2000, Purge: true})
}

// requireDays checks the feed after the given number of calls of playDay.
func requireDays(t *testing.T, e *Engine, days int) {
	t.Helper()
	require.Len(t, fed(t, e, 0), 10*days+100)
	require.Len(t, queried(t, e, engine.Query{Kind: 1, Newest: true}), 10*days+100)
	seqs := markers(t, e)["trimmed"]
	require.EqualValues(t, 1, seqs[0])
	require.EqualValues(t, 2000*days-100, seqs[len(seqs)-1])
}

// The index follows what is stored, without a vacuum, and however often the file is opened.
func TestSweep_Bounded(t *testing.T) {
	for name, o := range map[string]config{"direct": {}, "journal": {journalBytes: 1 << 20}, "keys": keyed(t, 1<<20, 1)} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "direct")
			const days = 16
			path := filepath.Join(t.TempDir(), "test.db")
			for day := range uint64(days) {
				e, err := openWith(path, o)
				require.NoError(t, err)
				playDay(t, e, day)
				entries, pages := indexSize(t, e)
				require.Less(t, entries, 4*format.MaxPageEntries, "day %d", day)
				require.Less(t, pages, 8, "day %d", day)
				require.NoError(t, e.Close())
			}
			requireDays(t, openAt(t, path, o), days)
		})
	}
}

// A round reads a bounded part of a large index, and the next one continues after a restart.
func TestSweep_Rounds(t *testing.T) {
	const page = format.MaxPageEntries
	path := filepath.Join(t.TempDir(), "test.db")
	e := openAt(t, path, config{})
	commitBolt(t, e, writeOf("kept", 0, 2*page), writeOf("old", 0, page), writeOf("later", 0, 2*page))
	commitBolt(t, e, engine.Write{Machine: "old", Expect: page, Purge: true})
	for _, want := range []layout.SweepProgress{{Next: 4 * page, Removed: 3072}, {Next: 3 * page, Removed: 2048}, {Next: 2 * page, Removed: 1024}, {Next: page, Removed: 0}, {Next: page, Removed: 0}} {
		commitBolt(t, e, writeOf("kept", 2*page, 0))
		require.Equal(t, want, e.batch.Sweep.Progress)
		require.NoError(t, e.Close())
		e = openAt(t, path, config{})
	}
	entries, _ := indexSize(t, e)
	require.Equal(t, 4*page, entries)
}

// A vacuum removes every obsolete entry, including those that no round is due for.
func TestSweep_Vacuum(t *testing.T) {
	e := openAt(t, filepath.Join(t.TempDir(), "test.db"), keyed(t, 1<<20, 1))
	const days = 12
	for day := range uint64(days) {
		playDay(t, e, day)
		e.batch.Sweep.Progress.Removed = 0 // like a release that does not sweep
	}
	entries, _ := indexSize(t, e)
	require.Equal(t, days*4010, entries)
	_, err := e.Vacuum(t.Context(), 0)
	require.NoError(t, err)
	entries, pages := indexSize(t, e)
	require.Equal(t, 10*days+100+2, entries)
	require.LessOrEqual(t, pages, 3)
	requireDays(t, e, days)
}

// restoreOf returns a write that restores the events of w, the first write to a file.
func restoreOf(w engine.Write) engine.Write {
	back := trimOf(w.Machine, w.Seq, 0)
	for i, ev := range w.Events {
		back.Restore = append(back.Restore, engine.StoredEvent{Event: ev, Seq: uint64(i + 1), Pos: uint64(i + 1)})
	}
	return back
}

// A vacuum's sweep keeps the events that are stored while it runs.
func TestSweep_WritesDuringVacuum(t *testing.T) {
	const events = 9 * format.MaxPageEntries
	first := writeOf("a", 0, events)
	for name, w := range map[string]engine.Write{"restore": restoreOf(first), "append": writeOf("a", events, 5)} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "append")
			e := openAt(t, filepath.Join(t.TempDir(), "test.db"), config{})
			commitBolt(t, e, first)
			commitBolt(t, e, trimOf("a", events, events))
			meddle := func() {
				commitBolt(t, e, w)
				require.NoError(t, sweepIndex(t.Context(), e)) // merges pages, as any round may
			}
			require.NoError(t, sweepIndex(&meddlingContext{Context: t.Context(), meddle: meddle}, e))
			require.Equal(t, len(w.Events)+len(w.Restore), len(fed(t, e, 0)))
		})
	}
}

func TestSweep_NamedReader(t *testing.T) {
	e := openAt(t, filepath.Join(t.TempDir(), "test.db"), keyed(t, 0, 1))
	commitBolt(t, e, writeOf("a", 0, 5), writeOf("b", 0, 5))
	commitBolt(t, e, trimOf("a", 5, 4), trimOf("b", 5, 4))
	sweepWith := func(note []byte) map[string][]uint64 {
		require.NoError(t, e.SetNote(t.Context(), record.NoteFeed+"slow", note))
		require.NoError(t, sweepIndex(t.Context(), e))
		return markers(t, e)
	}
	require.NoError(t, e.SetNote(t.Context(), record.NoteFeed+"up to date", []byte{2, 10, 0}))
	require.Equal(t, map[string][]uint64{"a": {1, 2, 3, 4}, "b": {1, 2, 3, 4}}, sweepWith([]byte("rubbish")))
	require.Equal(t, map[string][]uint64{"a": {1, 4}, "b": {1, 2, 3, 4}}, sweepWith([]byte{2, 8, 0}))
	require.Equal(t, map[string][]uint64{"a": {1, 4}, "b": {1, 4}}, sweepWith(nil))
}

// Deletes work on a full disk as before, and the sweep catches up when there is space.
func TestSweep_DiskFull(t *testing.T) {
	const events = 2 * format.MaxPageEntries
	full := false
	o := config{journalBytes: 1 << 20}
	o.seams.allocate = func(*os.File, int64, int64) error {
		if full {
			return syscall.ENOSPC
		}
		return nil
	}
	e := openAt(t, filepath.Join(t.TempDir(), "test.db"), o)
	commitBolt(t, e, writeOf("a", 0, events))
	commitBolt(t, e, trimOf("a", events, events-3))
	full = true
	e.reserve.Allocated = 0
	commitBolt(t, e, trimOf("a", events, events-2))
	entries, _ := indexSize(t, e)
	require.Equal(t, events, entries)
	full = false
	commitBolt(t, e, trimOf("a", events, events-1))
	entries, _ = indexSize(t, e)
	require.Equal(t, format.MaxPageEntries+3, entries)
}

// A corrupt index page stays as it is, and a corrupt key does not make stored events count as
// trimmed.
func TestSweep_Corruption(t *testing.T) {
	path := filepath.Join(t.TempDir(), "test.db")
	e := openAt(t, path, config{})
	commitBolt(t, e, writeOf("a", 0, 20))
	commitBolt(t, e, writeOf("b", 0, 20))
	commitBolt(t, e, writeOf("c", 0, 20))
	commitBolt(t, e, trimOf("a", 20, 19), trimOf("c", 20, 19))
	corrupt := feedindex.PageKey{First: 1, Last: 20}
	require.NoError(t, e.update(func(tx *buckets.Tx) error {
		key := buckets.AppendValueKey(nil, corrupt.First, corrupt.Last)
		page := bytes.Clone(tx.Positions.Get(key))
		page[len(page)-1]++
		return tx.Positions.Put(key, page)
	}))
	moveBlock := func(from, to []byte) {
		require.NoError(t, e.update(func(tx *buckets.Tx) error {
			block := bytes.Clone(tx.Events.Get(from))
			return errors.Join(tx.Events.Remove(from), tx.Events.Put(to, block))
		}))
	}
	key := buckets.AppendValueKey(nil, 2, 1)
	for _, wrong := range [][]byte{buckets.AppendValueKey(nil, 2, 17), buckets.AppendValueKey(nil, 1, 33)} {
		moveBlock(key, wrong)
		require.NoError(t, sweepIndex(t.Context(), e))
		moveBlock(wrong, key)
		require.Len(t, fed(t, e, 0), 22)
	}
	require.NoError(t, sweepIndex(t.Context(), e))
	require.Equal(t, []uint64{1, 19}, markers(t, e)["c"])
	require.NoError(t, e.Close())
	require.Equal(t, []feedindex.PageKey{corrupt, {First: 21, Last: 60}}, covered(t, path))
}

// A corrupt bbolt page that only the sweep reads does not stop writing.
func TestSweep_CorruptLeaf(t *testing.T) {
	const events = 4 * format.MaxPageEntries
	path := filepath.Join(t.TempDir(), "test.db")
	e, err := openWith(path, withFixedLayout(config{noCompression: true}))
	require.NoError(t, err)
	commitBolt(t, e, writeOf("padding", 0, 2000), writeOf("victim", 0, 2000), writeOf("other", 0, 2000), writeOf("a", 0, 1))
	commitBolt(t, e, writeOf("gone", 0, events))
	commitBolt(t, e, engine.Write{Machine: "gone", Expect: events, Purge: true})
	require.NoError(t, e.Close())
	file, err := os.ReadFile(path)
	require.NoError(t, err)
	for page := range slices.Chunk(file, pageSizeIn(file)) {
		if bytes.Contains(page, []byte("event 1 of victim")) {
			binary.LittleEndian.PutUint16(page[10:], 0xfff0) // the number of its keys
		}
	}
	require.NoError(t, os.WriteFile(path, file, 0o600))
	e, err = openWith(path, config{fullCheckBytes: 1})
	require.NoError(t, err)
	defer e.Close()
	for seq := range uint64(10) {
		commitBolt(t, e, writeOf("a", seq+1, 1))
	}
	entries, _ := indexSize(t, e)
	require.Less(t, entries, 3*format.MaxPageEntries)
	_, err = e.Load(t.Context(), "victim", everything, func(it engine.Item) error { return it.Err })
	require.ErrorIs(t, err, engine.ErrCorrupt)
}

// Random appends, trims, restores and purges, with a round in nearly every transaction. The feed has
// exactly the stored events and each machine's latest marker, also in a copy that is made as if
// after a crash, and in a backup to which the changes are applied.
func TestSweep_Model(t *testing.T) {
	type history struct {
		events       []engine.StoredEvent // including trimmed ones
		seq, trimmed uint64
	}
	rng := rand.New(rand.NewPCG(5, 6))
	changes := &follower{t: t}
	path := filepath.Join(t.TempDir(), "test.db")
	e := openAt(t, path, config{journalBytes: 1 << 20, subscriber: changes})
	backup := filepath.Join(t.TempDir(), "backup.db")
	_, err := e.Backup(t.Context(), backup, engine.BackupOptions{})
	require.NoError(t, err)
	model := map[string]*history{}
	check := func(e *Engine) {
		var want []string
		got := markers(t, e)
		for name, h := range model {
			latest := uint64(0)
			for _, ev := range h.events {
				if ev.Seq > h.trimmed {
					want = append(want, fmt.Sprintf("%d %q %d %q", ev.Pos, name, ev.Seq, ev.Bytes))
				} else {
					latest = ev.Seq
				}
			}
			require.Equal(t, latest, slices.Max(append(got[name], 0)), name)
		}
		slices.SortFunc(want, func(a, b string) int { return int(positionOf(a)) - int(positionOf(b)) })
		require.Equal(t, want, fed(t, e, 0))
	}
	for i := range 400 {
		name := fmt.Sprint("m", rng.IntN(6))
		h := model[name]
		if h == nil {
			h = new(history)
			model[name] = h
		}
		require.NoError(t, withoutWrites(e, func() error { e.batch.Sweep.Progress.Removed = uint64(thresholdOf("sweepAfter")); return nil }))
		switch choice := rng.IntN(20); {
		case choice < 11 || h.seq == 0:
			w := writeOf(name, h.seq, 1+rng.IntN(40))
			w.Seq += uint64(rng.IntN(2)) // a seq without an event
			commitBolt(t, e, w)
			for n, ev := range w.Events {
				back := uint64(len(w.Events) - 1 - n)
				h.events = append(h.events, engine.StoredEvent{Event: ev, Seq: w.Seq - back, Pos: e.counters.Pos - back})
			}
			h.seq = w.Seq
		case choice < 17:
			h.trimmed += rng.Uint64N(h.seq - h.trimmed + 1)
			commitBolt(t, e, trimOf(name, h.seq, h.trimmed))
		case choice < 19:
			commitBolt(t, e, engine.Write{Machine: name, Kind: 1, Schema: 2, Expect: h.seq, Seq: h.seq, Restore: h.events})
			h.trimmed = 0
		default:
			commitBolt(t, e, engine.Write{Machine: name, Expect: h.seq, Purge: true})
			delete(model, name)
		}
		if i%40 == 39 {
			check(e)
			indexSize(t, e)
			check(openAt(t, copyOf(t, path), config{journalBytes: 1 << 20, acceptLostPages: true}))
		}
	}
	restored, _ := applied(t, backup, changes.all(), 0)
	check(restored)
}

// The restored events of a swept range are in the feed again, even if they overflow its page.
func TestSweep_Restore(t *testing.T) {
	const events = 2*format.MaxPageEntries + 7
	path := filepath.Join(t.TempDir(), "test.db")
	e := openAt(t, path, config{})
	w := writeOf("a", 0, events)
	commitBolt(t, e, w)
	want := fed(t, e, 0)
	commitBolt(t, e, trimOf("a", events, events))
	require.NoError(t, sweepIndex(t.Context(), e))
	require.Equal(t, []uint64{1, events}, markers(t, e)["a"])
	commitBolt(t, e, restoreOf(w))
	require.Equal(t, want, fed(t, e, 0))
	require.NoError(t, e.Close())
	change(t, path, func(tx *bbolt.Tx) error {
		require.Equal(t, indexPagesIn(t, tx, buckets.Positions)[:2], indexPagesIn(t, tx, buckets.Indexes))
		return nil
	})
}

// A freed page may hold an index page from before a restore. A salvage must not use it.
func TestSweep_SalvageAfterRestore(t *testing.T) {
	const events = format.MaxPageEntries + 7
	path := filepath.Join(t.TempDir(), "test.db")
	e := openAt(t, path, config{})
	w := writeOf("a", 0, events)
	commitBolt(t, e, w)
	want := fed(t, e, 0)
	commitBolt(t, e, trimOf("a", events, events))
	require.NoError(t, sweepIndex(t.Context(), e))
	swept := make([]byte, os.Getpagesize())
	require.NoError(t, e.view(func(tx *buckets.Tx) error {
		_, value := tx.Positions.Cursor().Last()
		copy(swept, value)
		return nil
	}))
	commitBolt(t, e, restoreOf(w))
	require.NoError(t, e.Close())

	// The old index page is appended, because bbolt may have reused its place.
	file, err := os.ReadFile(path)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(path, append(file, swept...), 0o600))
	to := filepath.Join(t.TempDir(), "new.db")
	_, err = SalvageFile(t.Context(), path, to, SalvageOptions{})
	require.NoError(t, err)
	got := fed(t, openAt(t, to, config{}), 0)
	require.Equal(t, len(want), len(got))
	require.Equal(t, want, got)
}

// A salvage keeps the markers although the latest root is uncertain, unless its index lacks events.
func TestSweep_SalvageWithoutMetas(t *testing.T) {
	for _, lacksEvents := range []bool{false, true} {
		path := filepath.Join(t.TempDir(), "test.db")
		e := openAt(t, path, config{})
		commitBolt(t, e, writeOf("a", 0, 5))
		commitBolt(t, e, writeOf("b", 0, 5))
		commitBolt(t, e, trimOf("a", 5, 3))
		require.NoError(t, sweepIndex(t.Context(), e))
		want, wantMarkers := fed(t, e, 0), markers(t, e)
		require.NotEmpty(t, wantMarkers)
		if lacksEvents { // like the index from before a restore
			r := indexRepair{e: e}
			require.NoError(t, r.update(func(w *layout.Writer, index *feedindex.Writer) error {
				return errors.Join(index.RemovePages(&w.Tx.Positions, feedindex.PageKey{First: 1, Last: 10}), index.PutPages(1, 10, nil))
			}))
			clear(wantMarkers)
		}
		require.NoError(t, e.Close())

		file, err := os.ReadFile(path)
		require.NoError(t, err)
		clear(file[:2*os.Getpagesize()])
		path = filepath.Join(t.TempDir(), "corrupt.db")
		require.NoError(t, os.WriteFile(path, file, 0o600))
		to := filepath.Join(t.TempDir(), "new.db")
		var log bytes.Buffer
		rep, err := SalvageFile(t.Context(), path, to, SalvageOptions{Logger: slog.New(slog.NewTextHandler(&log, nil))})
		require.NoError(t, err)
		require.False(t, rep.Tree)

		e = openAt(t, to, config{})
		require.Equal(t, want, fed(t, e, 0))
		require.Equal(t, wantMarkers, markers(t, e))
		require.Equal(t, lacksEvents, bytes.Contains(log.Bytes(), []byte("ErrCompacted")), log.String())
	}
}
