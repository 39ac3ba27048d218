package bolt

import (
	"bytes"
	"context"
	"fmt"
	"hash/crc32"
	"log/slog"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/ring"
	"github.com/liap-tui/savepoint/internal/bolt/system"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// usageWrites are writes to many machines whose events differ in size, from one
// that shares a page with others to one of many pages.
func usageWrites(seed uint64, n int) (all []engine.Write) {
	r := rand.New(rand.NewPCG(seed, 1))
	seqs := map[string]uint64{}
	for range n {
		id := fmt.Sprintf("machine %d", r.IntN(400))
		size := 1 + r.IntN(300)
		if r.IntN(50) == 0 {
			size = r.IntN(60_000)
		}
		b := make([]byte, size)
		for i := range b {
			b[i] = byte(r.Uint32())
		}
		w := engine.Write{Machine: id, Kind: 1, Schema: 1, Expect: seqs[id], Seq: seqs[id] + 1, Events: []engine.Event{{Bytes: b}}, Head: []byte("head of " + id)}
		if r.IntN(10) == 0 {
			w.Snapshots = []engine.Snapshot{{Seq: w.Seq, Bytes: b}}
		}
		seqs[id]++
		all = append(all, w)
	}
	return all
}

// meddlingContext runs meddle at the second call of Err, as between the first two rounds of
// sweepIndex.
type meddlingContext struct {
	context.Context
	calls  int
	meddle func()
}

func (c *meddlingContext) Err() error {
	c.calls++
	if c.calls == 2 {
		c.meddle()
	}
	return nil
}

// removing returns a step of each kind that only removes something from machine m,
// which is at seq.
func removing(m string, seq uint64) map[string]engine.Step {
	tombstone := writeOf(m, seq, 1)
	tombstone.Deleted = true
	trim := engine.Write{Machine: m, Kind: 1, Schema: 2, Expect: seq, Seq: seq, TrimTo: seq, Snapshots: []engine.Snapshot{{Seq: seq, Bytes: []byte("base")}}}
	drop := engine.Write{Machine: m, Kind: 1, Schema: 2, Expect: seq, Seq: seq, Drop: []uint64{0}}
	return map[string]engine.Step{"tombstone": stepOf(tombstone), "trim": stepOf(trim), "drop": stepOf(drop),
		"purge": stepOf(engine.Write{Machine: m, Expect: seq, Purge: true})}
}

// noise returns bytes that do not compress.
func noise(rng *rand.Rand, n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(rng.Uint32())
	}
	return b
}

func holds(t testing.TB, e *Engine) string { return dump(t, e, []engine.LoadRange{everything}, true) }

// journalIn returns where the journal of a file is, and its checkpointed LSN.
func journalIn(t testing.TB, path string) *ring.Ring {
	t.Helper()
	e, err := openWith(path, config{readOnly: true})
	require.NoError(t, err)
	defer func() { require.NoError(t, e.Close()) }()
	var found fileState
	require.NoError(t, checkFile(e.file, &e.opt, &found, new(engine.OpenReport)))
	require.NoError(t, e.view(func(tx *buckets.Tx) error { return found.read(tx) }))
	if found.journal.There {
		require.NoError(t, found.journal.Locate(e.handle, e.path))
	}
	return &found.journal
}

// busy writes n groups to a machine and returns its seq.
func busy(t *testing.T, e *Engine, seq uint64, n int) uint64 {
	t.Helper()
	for range n {
		require.NoError(t, commitSteps(e, stepOf(writeOf("a", seq, 1))))
		seq++
	}
	return seq
}

func journalSize(e *Engine) int64 {
	e.writing.Lock()
	defer e.writing.Unlock()
	return e.journal.place.Size()
}

// journalConfigs are the journals that tests run with.
var journalConfigs = map[string]config{
	"TwoTiny": {journalBytes: 8 << 10, journalSegment: 4 << 10}, // constantly wraps, fills up, and is too small for groups
	"Tiny":    {journalBytes: 16 << 10, journalSegment: 8 << 10, readBytes: 4 << 10, partMachines: 2},
	"Small":   {journalBytes: 256 << 10},
	"Usual":   {journalBytes: 16 << 20},
	"Growing": {journalBytes: 8 << 10, journalMaxBytes: 128 << 10, partMachines: 1},
	"Pieces":  {journalBytes: 16 << 10, journalMaxBytes: 256 << 10, journalPiece: 16 << 10},
}

// killBolt ends an engine as kill -9 does: without a checkpoint and without the mark
// of a closed file. The lock ends with the descriptor; bbolt's handle is not closed.
func killBolt(e *Engine) {
	e.writing.Lock()
	defer e.writing.Unlock()
	if e.journal != nil {
		e.journal.close()
	}
	e.open.Lock()
	defer e.open.Unlock()
	e.closed = true
	system.Unlock(e.file)
	e.copies.end()                                   // A long run would otherwise use up the user's inotify instances.
	if e.dead.Load() == nil && !system.Replaceable { // A mapped file could not be truncated or removed.
		e.handle.Close() // It writes nothing.
	}
	e.file.Close()
}

// makeCheckpoint checkpoints the journal and runs also in the same transaction. Without a journal,
// also gets its own transaction.
func makeCheckpoint(e *Engine, also func(tx *buckets.Tx) error) error {
	if e.journal == nil {
		return e.update(also)
	}
	return e.journal.checkpoint(also)
}

// damageAt corrupts one byte for each occurrence of text in the file, until the test ends. from
// maps the offset of an occurrence to the offset of the byte.
func damageAt(t *testing.T, path string, text []byte, from func(at int64) int64) (n int) {
	t.Helper()
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	require.NoError(t, err)
	for at := 0; ; n++ {
		i := bytes.Index(b[at:], text)
		if i < 0 {
			break
		}
		place := from(int64(at + i))
		_, err := f.WriteAt([]byte{b[place] ^ 0xf4}, place)
		require.NoError(t, err)
		t.Cleanup(func() {
			_, err := f.WriteAt(b[place:place+1], place)
			require.NoError(t, err)
		})
		at += i + len(text)
	}
	return n
}

// gameState returns bytes like those of an encoded state: words that all states of
// the kind have, and some that only this one has.
func gameState(kind uint32, machine string, seq uint64) []byte {
	words := [][]string{
		{"current_player", "required_piece_count", "turn_order", "captured_piles", "zero_declares_in_a_row"},
		{"letters_on_the_rack", "words_on_the_board", "tiles_left_in_the_bag", "challenge_in_progress", "premium_squares"},
	}[kind%2]
	r := rand.New(rand.NewPCG(seq, uint64(crc32.ChecksumIEEE([]byte(machine)))))
	var b []byte
	for _, w := range words {
		b = fmt.Appendf(b, "%s=%d,only-%s-%x;", w, r.IntN(9), machine, r.Uint64())
	}
	return b
}

// gameWrite returns a write of one event and a snapshot after it.
func gameWrite(kind uint32, machine string, seq uint64) engine.Write {
	w := writeOf(machine, seq-1, 1)
	w.Kind = kind
	w.Snapshots = []engine.Snapshot{{Seq: seq, Bytes: gameState(kind, machine, seq)}}
	return w
}

// playGames writes seqs from to to of each of the machines.
func playGames(t testing.TB, e *Engine, kind uint32, machines int, from, to uint64) {
	t.Helper()
	for seq := from; seq <= to; seq++ {
		for m := range machines {
			require.NoError(t, commitSteps(e, stepOf(gameWrite(kind, fmt.Sprintf("%d-%d", kind, m), seq))))
		}
	}
}

// SalvageFile is salvage.File. That package imports this one, so only an external test file can set
// the variable.
var SalvageFile func(ctx context.Context, from, to string, o SalvageOptions) (SalvageReport, error)

// SalvageOptions holds the fields of salvage.Options that these tests use.
type SalvageOptions struct {
	Keys   encryption.Keys
	Logger *slog.Logger
}

// SalvageReport holds the fields of salvage.Report that these tests use.
type SalvageReport struct {
	Tree    bool
	Damaged []struct{ Head, Newest bool }
}

// thresholdOf returns the normal value of a threshold of the engine's packages.
func thresholdOf(name string) int {
	all := threshold.All()
	return int(all[slices.IndexFunc(all, func(t threshold.Threshold) bool { return t.Name == "bolt."+name })].Normal)
}

// fieldOf returns a field, exported or not, of the struct that p points to. More names select a field
// of that field.
func fieldOf(p any, names ...string) reflect.Value {
	v := reflect.ValueOf(p)
	for _, name := range names {
		v = reflect.Indirect(v).FieldByName(name)
	}
	return v
}

// beforeNextRead calls meddle once, when a reader has looked at the memtable and is about to begin
// its transaction.
func beforeNextRead(e *Engine, meddle func()) {
	e.reader.View = func(fn func(tx *buckets.Tx) error) error {
		e.reader.View = e.view
		meddle()
		return e.view(fn)
	}
}
