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
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/pagecheck"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/internal/test/pointers"
)

// rawFile returns a bbolt file with 1 KiB pages, filled by one transaction for each function.
func rawFile(t *testing.T, fill ...func(tx *bbolt.Tx) error) *pointers.File {
	path := filepath.Join(t.TempDir(), "raw.db")
	db, err := openRaw(path, bbolt.Options{PageSize: 1024})
	require.NoError(t, err)
	for _, fn := range fill {
		require.NoError(t, db.Update(fn))
	}
	require.NoError(t, db.Close())
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	return pointers.Find(b)
}

// runRaw calls fn in a transaction on a file with the content b, and commits it if write is set. If
// whole is set, the content of every page counts as checked. Only in the commit is a panic
// recovered, and returned as corruption, as the engine does.
func runRaw(t *testing.T, path string, b []byte, whole, write bool, fn func(tx *txn) error) error {
	require.NoError(t, os.WriteFile(path, b, 0o600))
	h, err := openHandle(path, handleOptions{noSync: true})
	require.NoError(t, err)
	h.checkPages(whole)
	tx, err := h.begin(write)
	require.NoError(t, err)
	if err = proved(tx, fn); err == nil && write {
		if err = guarded(tx.commit); err != nil {
			err = errors.Join(engine.ErrCorrupt, err)
		}
	}
	if err != nil || !write {
		require.NoError(t, tx.rollback())
	}
	require.NoError(t, h.close())
	return err
}

// deepTree returns a file whose only bucket is that of the events, with n keys, four to a page.
func deepTree(t *testing.T, n int) (_ *pointers.File, keys [][]byte) {
	for i := range n {
		keys = append(keys, fmt.Appendf(nil, "%0200d", i))
	}
	return rawFile(t, func(tx *bbolt.Tx) error {
		b, err := tx.CreateBucket(bucketEvents)
		b.FillPercent = 1
		for _, key := range keys {
			err = errors.Join(err, b.Put(key, key[190:]))
		}
		return err
	}), keys
}

// TestProof_Pointers leads each pointer in a deep tree to each other page. A search or a cursor must
// report it, in both kinds of transaction.
func TestProof_Pointers(t *testing.T) {
	f, keys := deepTree(t, 80)
	scan := func(start, step func(*cursor) (k, v []byte)) func(*tree) error {
		return func(b *tree) error {
			cur := b.cursor()
			for k, _ := start(cur); k != nil; k, _ = step(cur) {
			}
			return nil
		}
	}
	readers := map[string]func(*tree) error{
		"forward":  scan((*cursor).first, (*cursor).next),
		"backward": scan((*cursor).last, (*cursor).prev),
		"get": func(b *tree) error {
			for _, key := range keys {
				if b.get(key) == nil {
					return errors.New("a key is silently missing")
				}
			}
			return nil
		},
	}
	path := filepath.Join(t.TempDir(), "test.db")
	try := func(file []byte, whole, write bool, fn func(*tree) error) error {
		return runRaw(t, path, file, whole, write, func(tx *txn) error { return fn(&tx.events) })
	}
	for name, read := range readers {
		require.NoError(t, try(f.Bytes, false, false, read), name)
	}
	for i := 1; i < len(f.Pointers); i++ { // Pointer 0 leads to the bucket.
		p := f.Pointers[i]
		for k, to := range f.Pages {
			inSample := (i+k)%16 == 0 || to == p.Above[1]
			if to == p.To || (long.Quick() && !inSample) {
				continue
			}
			file := f.Redirect(i, to)
			whole := k%2 == 1
			// A pointer that skips a level leaves the other keys in order. The checksums reveal the loss.
			skipsPages := k > 0 && slices.Contains(f.Pointers[k-1].Above, p.To)
			for name, read := range readers {
				for _, write := range []bool{false, true} {
					if err := try(file, whole, write, read); !skipsPages {
						require.ErrorIs(t, err, engine.ErrCorrupt, "%s: page %d instead of %d", name, to, p.To)
					}
				}
			}
		}
	}
}

// TestProof_BranchKeys raises and lowers each key in the branch pages of a deep tree, so that a
// search may end in the leaf next to the right one. It must find its key or report the corruption.
func TestProof_BranchKeys(t *testing.T) {
	f, keys := deepTree(t, 80)
	finders := map[string]func(b *tree, key []byte) bool{
		"get": func(b *tree, key []byte) bool { return b.get(key) != nil },
		"seek": func(b *tree, key []byte) bool {
			k, _ := b.cursor().seek(key)
			return bytes.Equal(k, key)
		},
	}
	path := filepath.Join(t.TempDir(), "test.db")
	for i, p := range f.Pointers[1:] { // Pointer 0 leads to the bucket.
		element := p.At - 8
		start := element + int(binary.NativeEndian.Uint32(f.Bytes[element:]))
		first := slices.IndexFunc(keys, func(key []byte) bool { return bytes.HasPrefix(f.Bytes[start:], key) })
		if first == 0 || (long.Quick() && i%4 != 0) {
			continue
		}
		for _, by := range []int{-1, 1} {
			file := bytes.Clone(f.Bytes)
			copy(file[start:], keys[first+by])
			for name, finds := range finders {
				for way := range 12 {
					whole, write, from := way&1 != 0, way&2 != 0, first-way/4
					err := runRaw(t, path, file, whole, write, func(tx *txn) error {
						for k := from; k <= first; k++ {
							if !finds(&tx.events, keys[k]) {
								return fmt.Errorf("key %d is silently missing", k)
							}
						}
						return nil
					})
					if err != nil {
						require.ErrorIs(t, err, engine.ErrCorrupt, "%s, way %d: key %d changed by %d", name, way, first, by)
					}
				}
			}
		}
	}
}

// TestProof_Merges shrinks adjacent leaves of a deep tree, so that bbolt merges the same page again
// and again, and reaches branch pages far from those leaves. If bbolt reads a page whose pointer
// leads back up, the check must have reported that pointer before.
func TestProof_Merges(t *testing.T) {
	f, keys := deepTree(t, 240)
	path := filepath.Join(t.TempDir(), "test.db")
	for _, c := range []struct{ first, leaves int }{{0, 1}, {0, 3}, {28, 2}, {57, 3}} {
		shrink := func(tx *txn) error {
			require.NoError(t, tx.create())
			tx.events.bucket().FillPercent = 100 // Every page that shrinks is then merged.
			for i := range c.leaves {
				require.NoError(t, tx.events.removeUncounted(keys[4*(c.first+i)]))
			}
			tx.sums.known = true
			return tx.seal()
		}
		require.NoError(t, runRaw(t, path, f.Bytes, true, true, shrink))
		after, err := os.ReadFile(path)
		require.NoError(t, err)
		kept := pointers.Find(after).Pages
		var merged, spared int
		for i, p := range f.Pointers[1:] {
			parent := p.Above[len(p.Above)-1]
			if i > 0 && slices.Equal(f.Pointers[i].Above, p.Above) && long.Quick() {
				continue
			}
			to := p.Above[1+i%(len(p.Above)-1)]
			err := runRaw(t, path, f.Redirect(i+1, to), true, true, shrink)
			if slices.Contains(kept, parent) && err == nil {
				spared++
				continue
			}
			merged++
			require.ErrorIs(t, err, pagecheck.ErrDamaged, "%+v: page %d instead of %d", c, to, p.To)
		}
		require.Positive(t, merged)
		require.Positive(t, spared, "the check reads the whole tree")
	}
}

// TestPageCursor moves a pageCursor and a cursor of bbolt in the same way.
func TestPageCursor(t *testing.T) {
	f, keys := deepTree(t, 80)
	rng := rand.New(rand.NewPCG(1, 1))
	require.NoError(t, runRaw(t, filepath.Join(t.TempDir(), "test.db"), f.Bytes, false, false, func(tx *txn) error {
		got, want := tx.events.plainCursor().(*pageCursor), tx.events.bucket().Cursor()
		for range 2000 {
			key := keys[rng.IntN(len(keys))]
			key = [][]byte{nil, afterAll, key, append(slices.Clip(key), 0)}[rng.IntN(4)]
			require.Equal(t, tx.events.bucket().Get(key), tx.events.get(key))
			seek := func(c plainCursor) (k, v []byte) { return c.Seek(key) }
			move := []func(plainCursor) (k, v []byte){seek, seek, plainCursor.Last}[rng.IntN(3)]
			for range 6 {
				wantKey, wantValue := move(want)
				k, v := move(got)
				require.Equal(t, wantKey, k)
				require.Equal(t, wantValue, v)
				move = []func(plainCursor) (k, v []byte){plainCursor.Next, plainCursor.Prev}[rng.IntN(2)]
			}
		}
		return nil
	}))
}

// TestProof_BucketPointers makes cycles in the list of buckets, and in a journal that is removed.
func TestProof_BucketPointers(t *testing.T) {
	f := rawFile(t, func(tx *bbolt.Tx) (err error) {
		for i := range 8 { // so that the list has a branch page
			_, failed := tx.CreateBucket(fmt.Appendf(nil, "%0200d", i))
			err = errors.Join(err, failed)
		}
		return err
	}, func(tx *bbolt.Tx) error {
		return newTxn(tx).addToSpare(0, 2, make([]byte, 2000))
	})
	require.Greater(t, len(f.Pointers), 4)
	path := filepath.Join(t.TempDir(), "test.db")
	remove := func(tx *txn) error {
		_, err := tx.names()
		return errors.Join(err, tx.removeSpare())
	}
	require.NoError(t, runRaw(t, path, f.Bytes, true, true, remove))
	for i, p := range f.Pointers {
		for _, to := range append(p.Above, 0) { // 0 makes a bucket look inline.
			require.ErrorIs(t, runRaw(t, path, f.Redirect(i, to), true, true, remove), engine.ErrCorrupt, "page %d instead of %d", to, p.To)
		}
	}
}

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
		_, err := Salvage(t.Context(), path, path+".salvaged", SalvageOptions{Logger: quiet})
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
		require.NoError(t, e.update(func(tx *txn) error { return tx.addToSpare(i, 2, make([]byte, 64<<10)) }))
	}
	require.NoError(t, e.update((*txn).useSpare))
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

// TestSalvage_HighestSeq checks that the search for lost records ends at the highest seq.
func TestSalvage_HighestSeq(t *testing.T) {
	m := salvagedMachine{head: storedHead{seq: engine.All}}
	m.record.Gaps = record.Gaps{{From: 5, To: engine.All}}
	m.findLost()
	require.Equal(t, []engine.LostRecords{{From: 1, To: 4}}, m.lost)

	block := foundVersion{foundValue: foundValue{seq: 1, last: engine.All}}
	require.Len(t, fillGaps(nil, []foundVersion{block}, 1, engine.All), 1)
}

// TestProof_InlineBranch turns the page of an inline bucket into a branch whose child is page 0,
// which bbolt takes for that same page.
func TestProof_InlineBranch(t *testing.T) {
	const key = "the only key"
	f := rawFile(t, func(tx *bbolt.Tx) error {
		b, err := tx.CreateBucket(bucketEvents)
		return errors.Join(err, b.Put([]byte(key), nil))
	})
	page := f.Bytes[bytes.Index(f.Bytes, []byte(key))-32:]
	binary.NativeEndian.PutUint16(page[8:], 1)
	clear(page[16:32])
	path := filepath.Join(t.TempDir(), "test.db")
	for name, use := range map[string]func(*tree){
		"get":  func(b *tree) { b.get([]byte(key)) },
		"seek": func(b *tree) { b.cursor().first() },
		"last": func(b *tree) { b.cursor().last() },
	} {
		for _, write := range []bool{false, true} {
			err := runRaw(t, path, f.Bytes, true, write, func(tx *txn) error {
				use(&tx.events)
				return nil
			})
			require.ErrorIs(t, err, engine.ErrCorrupt, name)
		}
	}
}

// TestCopyHold_ListPointers makes a cycle in the list of buckets of an open file, which another
// program then starts to copy.
func TestCopyHold_ListPointers(t *testing.T) {
	path := filepath.Join(t.TempDir(), "test.db")
	e, err := openWith(path, config{hold: notHeld, logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	defer e.Close()
	require.NoError(t, e.update(func(tx *txn) (err error) {
		for i := range e.handle.pageSize() / 100 { // so that the list has a branch page
			_, failed := tx.tx.CreateBucket(fmt.Appendf(nil, "%0200d", i))
			err = errors.Join(err, failed)
		}
		return err
	}))
	tangle(t, path, func(f *pointers.File) []byte { return f.Seeds()[0] })

	require.NoError(t, guarded(e.copies.holdLatest))
	_, err = e.Notes(t.Context())
	require.ErrorIs(t, err, engine.ErrCorrupt)
}

// TestCounters_HiddenWhileOpen hides the counters of an open file, as a wrong pointer can.
func TestCounters_HiddenWhileOpen(t *testing.T) {
	e, err := openWith(filepath.Join(t.TempDir(), "test.db"), config{logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	defer e.Close()
	commitBolt(t, e, writeOf("a", 0, 1))
	require.NoError(t, e.update(func(tx *txn) error { return tx.counters.remove(countersLast) }))
	_, err = e.Feed(t.Context(), 0, 0, func(engine.Record) error { return nil })
	require.ErrorIs(t, err, engine.ErrCorrupt)
	_, err = e.Backup(t.Context(), e.path+".backup", engine.BackupOptions{})
	require.ErrorIs(t, err, engine.ErrCorrupt)
}
