package bolt

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/test/pointers"
)

// useEverything calls each method of e that walks over pages. Each may report corruption.
func useEverything(t *testing.T, e *Engine, machines int) {
	ctx := t.Context()
	ends := func(_ any, err error) {
		t.Helper()
		lacksChecksums := errors.Is(err, engine.ErrUnsupported)
		require.True(t, err == nil || refusedDeep(err) || lacksChecksums, "%v", err)
	}
	skip := func(engine.Record) error { return nil }
	for i := range machines {
		ends(readAll(e, machineName(i)))
	}
	ends(nil, e.Scan(ctx, "", "", 0, func(string, engine.Head) error { return nil }))
	ends(e.Feed(ctx, 0, 0, skip))
	ends(nil, e.Query(ctx, engine.Query{}, skip))
	ends(e.Notes(ctx))
	ends(e.Buckets(ctx))
	ends(e.Check(ctx))
	ends(e.Scrub(ctx, engine.Pass{Rest: func(string, int64) error { return nil }, Found: func(*engine.Damage, []byte) {}}))
	if !e.opt.readOnly {
		_, _ = e.Vacuum(ctx, 0) // Some systems do not support it.
		ends(nil, commitSteps(e, stepOf(writeOf("new", 0, 1))))
		for i := 0; i < machines; i += 7 {
			// It conflicts if a pointer hides the head.
			_ = commitSteps(e, stepOf(engine.Write{Machine: machineName(i), Expect: 3, Purge: true}))
		}
	}
	ends(nil, e.Close())
}

// tangle redirects pointers in a file that may be open. choose returns the argument of Tangle.
func tangle(t *testing.T, path string, choose func(*pointers.File) []byte) {
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	f := pointers.Find(b)
	other, err := os.OpenFile(path, os.O_WRONLY, 0)
	require.NoError(t, err)
	_, err = other.Write(f.Tangle(choose(f)))
	require.NoError(t, errors.Join(err, other.Close()))
}

// FuzzEngine_Pointers redirects pointers in a file before it is opened with the fewest checks, or
// while it is open. No call may hang or end the process.
func FuzzEngine_Pointers(f *testing.F) {
	const machines = 150
	var writes []engine.Write
	for i := range machines {
		writes = append(writes, writeOf(machineName(i), 0, 3, 3))
	}
	b, err := os.ReadFile(fixedFile(f, 1024, writes))
	require.NoError(f, err)
	file := pointers.Find(b)
	for _, seed := range file.Seeds() {
		f.Add(seed)
	}
	f.Add([]byte("\x00\x0100")) // hides the checksums
	f.Fuzz(func(t *testing.T, choices []byte) {
		leavesMapped(t)
		quiet := slog.New(slog.DiscardHandler)
		bad := file.Tangle(choices)
		for _, readOnly := range []bool{true, false} {
			c := asLarge
			c.logger = quiet
			c.readOnly = readOnly
			c.released = true
			if e, err := openWith(write(t, bad), c); err != nil {
				require.ErrorIs(t, err, engine.ErrCorrupt)
			} else {
				useEverything(t, e, machines)
			}
		}

		for _, readOnly := range []bool{true, false} {
			e, err := openWith(write(t, b), withFixedLayout(config{readOnly: readOnly, logger: quiet}))
			require.NoError(t, err)
			require.True(t, e.report.Check.Whole)
			tangle(t, e.path, func(*pointers.File) []byte { return choices })
			useEverything(t, e, machines)
		}

		path := write(t, bad)
		_, err := SalvageFile(t.Context(), path, path+".salvaged", SalvageOptions{Logger: quiet})
		require.NoError(t, err)
	})
}

// TestOpen_JournalPieceTwice gives a journal the same piece twice, so that later records would
// overwrite earlier ones.
func TestOpen_JournalPieceTwice(t *testing.T) {
	path := filepath.Join(t.TempDir(), "test.db")
	e, err := openWith(path, config{})
	require.NoError(t, err)
	for i := range 2 {
		require.NoError(t, e.update(func(tx *buckets.Tx) error { return tx.AddToSpare(i, 2, make([]byte, 64<<10)) }))
	}
	require.NoError(t, e.update((*buckets.Tx).UseSpare))
	require.NoError(t, e.Close())
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	f := pointers.Find(b)
	second := slices.IndexFunc(f.Pointers, func(p pointers.Pointer) bool { return len(p.Above) == 2 }) + 1
	c := asLarge
	c.released = true
	_, err = openWith(write(t, f.Redirect(second, f.Pointers[second-1].To)), c)
	require.ErrorIs(t, err, engine.ErrCorrupt)
	require.ErrorContains(t, err, "in use twice")
}

// TestCopyHold_ListPointers makes a cycle in the list of buckets of an open file, which another
// program then starts to copy.
func TestCopyHold_ListPointers(t *testing.T) {
	path := filepath.Join(t.TempDir(), "test.db")
	e, err := openWith(path, config{hold: notHeld, logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	defer e.Close()
	require.NoError(t, e.update(func(tx *buckets.Tx) (err error) {
		for i := range e.handle.PageSize() / 100 { // so that the list has a branch page
			_, failed := tx.Bolt.CreateBucket(fmt.Appendf(nil, "%0200d", i))
			err = errors.Join(err, failed)
		}
		return err
	}))
	tangle(t, path, func(f *pointers.File) []byte { return f.Seeds()[0] })

	require.NoError(t, buckets.Guarded(e.copies.holdLatest))
	_, err = e.Notes(t.Context())
	require.ErrorIs(t, err, engine.ErrCorrupt)
}

// TestCounters_HiddenWhileOpen hides the counters of an open file, as a wrong pointer can.
func TestCounters_HiddenWhileOpen(t *testing.T) {
	e, err := openWith(filepath.Join(t.TempDir(), "test.db"), config{logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	defer e.Close()
	commitBolt(t, e, writeOf("a", 0, 1))
	require.NoError(t, e.update(func(tx *buckets.Tx) error { return tx.Counters.Remove(buckets.CountersKey) }))
	_, err = e.Feed(t.Context(), 0, 0, func(engine.Record) error { return nil })
	require.ErrorIs(t, err, engine.ErrCorrupt)
	_, err = e.Backup(t.Context(), e.path+".backup", engine.BackupOptions{})
	require.ErrorIs(t, err, engine.ErrCorrupt)
}
