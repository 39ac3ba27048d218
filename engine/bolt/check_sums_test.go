package bolt

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// grownFile returns a closed file as it was, and as it is after more writes, of the same length.
func grownFile(t *testing.T) (before, after []byte) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "test.db")
	e, err := openWith(path, withFixedLayout(config{noCompression: true}))
	require.NoError(t, err)
	grow := func(to uint64) []byte {
		for i := range 40 {
			m := fmt.Sprintf("machine %02d", i)
			h, err := e.Load(t.Context(), m, engine.LoadRange{}, nil)
			require.NoError(t, err)
			for seq := h.Seq; seq < to; seq += 5 {
				commitBolt(t, e, writeOf(m, seq, 5, seq+5))
			}
		}
		require.NoError(t, e.SetNote(t.Context(), "n", fmt.Append(nil, to)))
		b, err := os.ReadFile(copyFile(t, e))
		require.NoError(t, err)
		return b
	}
	grow(30)
	before = grow(40)
	after = grow(50)
	require.NoError(t, e.Close())
	return before, after
}

// TestContent_StalePages puts stale and misplaced pages into a file. Each is a valid page, as after
// a lost or misdirected write, or in a copy made under load. The file must then be rejected for
// writing, be reported as different, or return the original data.
func TestContent_StalePages(t *testing.T) {
	long.Sweep(t)
	t.Parallel()
	before, after := grownFile(t)
	whole := filepath.Join(t.TempDir(), "whole.db")
	require.NoError(t, os.WriteFile(whole, after, 0o600))
	e := openAt(t, whole, config{readOnly: true})
	want := dump(t, e, []engine.LoadRange{everything}, true)
	page := pageSizeIn(after)
	seed := long.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	told := 0
	harmless := 0
	path := filepath.Join(t.TempDir(), "bad.db")
	try := func(what string, b []byte) {
		require.NoError(t, os.WriteFile(path, b, 0o600))
		if e, err := openWith(path, config{}); err == nil {
			report := e.report
			if report.Content.OK() {
				require.Equal(t, want, dump(t, e, []engine.LoadRange{everything}, true), "%s: silent", what)
				harmless++
			} else {
				told++
			}
			require.NoError(t, e.Close())
			return
		}
		told++
		if e, err := openWith(path, config{readOnly: true}); err == nil { // the others are served
			require.False(t, e.report.Content.OK(), what)
			require.NoError(t, e.Close())
		}
		if e, err := openWith(path, config{acceptLostPages: true}); err == nil {
			require.NoError(t, e.Close())
			again := reportOf(t, path, config{}).Content
			require.Empty(t, again.Differs, "%s: accepted once", what) // a partly stale value stays corrupt
		}
	}
	pages := rng.Perm(min(len(before), len(after))/page - 2)
	for _, id := range pages[:min(len(pages), long.N(t, 60, 20_000))] {
		id += 2
		at := id * page
		if old := before[at : at+page]; !bytes.Equal(old, after[at:at+page]) {
			b := bytes.Clone(after)
			copy(b[at:], old)
			try(fmt.Sprintf("page %d is stale", id), b)
		}
		other := (2 + rng.IntN(len(after)/page-2)) * page
		b := bytes.Clone(after)
		copy(b[at:at+page], after[other:other+page])
		binary.NativeEndian.PutUint64(b[at:], uint64(id)) // otherwise the page's header reveals that it is misplaced
		try(fmt.Sprintf("page %d holds page %d", id, other/page), b)
	}
	t.Log(told, "told,", harmless, "harmless")
	require.Positive(t, told) // few on a slow host, where more of the pages are free
}

// TestContent_OneDamagedValue checks that a flipped bit anywhere in one value or key affects only
// its machine, and does not make Open reject the file.
func TestContent_OneDamagedValue(t *testing.T) {
	sample := sampleFile(t)
	raw, err := os.ReadFile(sample)
	require.NoError(t, err)
	path := filepath.Join(t.TempDir(), "bad.db")
	for _, bucket := range [][]byte{buckets.Events, buckets.Snapshots, buckets.Numbers, buckets.Positions} {
		for _, at := range []int{44, 47, 60} {
			require.NoError(t, os.WriteFile(path, raw, 0o600))
			changeSummed(t, path, func(tx *bbolt.Tx) error {
				k, v := tx.Bucket(bucket).Cursor().First()
				v = bytes.Clone(v)
				v[min(at, len(v)-1)] ^= 8
				return tx.Bucket(bucket).Put(k, v)
			})
			rep := reportOf(t, path, config{})
			require.Empty(t, rep.Content.Differs, "%s byte %d", bucket, at)
			require.EqualValues(t, 1, rep.Content.Damaged, "%s byte %d", bucket, at)
		}
		require.NoError(t, os.WriteFile(path, raw, 0o600))
		changeSummed(t, path, func(tx *bbolt.Tx) error {
			k, v := tx.Bucket(bucket).Cursor().Last()
			bad := bytes.Clone(k)
			bad[len(bad)-1] ^= 0x40
			v = bytes.Clone(v)
			if err := tx.Bucket(bucket).Delete(k); err != nil {
				return err
			}
			return tx.Bucket(bucket).Put(bad, v)
		})
		rep := reportOf(t, path, config{})
		require.Empty(t, rep.Content.Differs, "key in %s", bucket)
		require.EqualValues(t, 1, rep.Content.Damaged, "key in %s", bucket)
	}
}

// TestContent_CheckWhileWriting checks that writes between the rounds of a check are not reported
// as differences, and do not hide real ones.
func TestContent_CheckWhileWriting(t *testing.T) {
	for name, o := range map[string]config{"direct": {readBytes: 2000}, "journal": {readBytes: 2000, journalBytes: 64 << 10, journalSegment: 8 << 10}} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "test.db")
			e := openAt(t, path, o)
			var wg sync.WaitGroup
			done := make(chan struct{})
			wg.Go(func() {
				seqs := map[string]uint64{}
				for i := 0; ; i++ {
					select {
					case <-done:
						return
					default:
					}
					m := fmt.Sprint("m", i*7%30)
					w := writeOf(m, seqs[m], 3, seqs[m]+3)
					seqs[m] += 3
					if i%40 == 39 {
						w = engine.Write{Machine: m, Expect: seqs[m] - 3, Purge: true}
						seqs[m] = 0
					}
					if err := commitSteps(e, stepOf(w)); err != nil {
						t.Error(err)
						return
					}
				}
			})
			for range 30 {
				rep, err := e.Check(t.Context())
				require.NoError(t, err)
				require.Zero(t, rep.Damaged)
				require.Empty(t, rep.Differs)
			}
			close(done)
			wg.Wait()
			rep, err := e.Check(t.Context())
			require.NoError(t, err)
			require.True(t, rep.OK())
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			_, err = e.Check(ctx)
			require.ErrorIs(t, err, context.Canceled)
		})
	}
	path := sampleFile(t)
	changeSummed(t, path, func(tx *bbolt.Tx) error {
		k, _ := tx.Bucket(buckets.Events).Cursor().First()
		return tx.Bucket(buckets.Events).Delete(k)
	})
	e, err := openWith(path, config{readOnly: true})
	require.NoError(t, err)
	rep, err := e.Check(t.Context())
	require.NoError(t, err)
	require.Equal(t, []engine.Difference{{Bucket: "events", Entries: rep.Differs[0].Entries, Written: rep.Differs[0].Entries + 1}}, rep.Differs)
	require.Equal(t, e.report.Content.Differs, rep.Differs)
	require.NoError(t, e.Close())
	_, err = openWith(path, config{})
	require.ErrorIs(t, err, engine.ErrCorrupt)
	require.ErrorContains(t, err, "bucket events has")
}

// partlyChecked opens a file as if it were large, without a full check.
var partlyChecked = config{fullCheckBytes: 1}

// machinesLost lists ways to lose machines, or writes to them, that leave no trace in any value or
// page.
var machinesLost = map[string]func(tx *bbolt.Tx) error{
	"missing": func(tx *bbolt.Tx) error { return tx.Bucket(buckets.Machines).Delete([]byte("m07")) },
	"older": func(tx *bbolt.Tx) error {
		b := tx.Bucket(buckets.Machines)
		h, err := layout.ParseHead(b.Get([]byte("m07")), []byte("m07"))
		h.Seq--
		return errorsFirst(err, b.Put([]byte("m07"), h.Append(nil, []byte("m07"), new([format.HeadPartLen]byte), nil)))
	},
}

func errorsFirst(errs ...error) error {
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// machinesFile makes a closed file with 20 machines m00 to m19.
func machinesFile(t testing.TB) string {
	t.Helper()
	e, err := openWith(t.TempDir()+"/test.db", config{})
	require.NoError(t, err)
	for i := range 20 {
		commitBolt(t, e, writeOf(fmt.Sprintf("m%02d", i), 0, 3))
	}
	require.NoError(t, e.Close())
	return e.path
}

// TestMachinesCheck_AtOpening checks that a large file with few machines is rejected if one of them
// is lost.
func TestMachinesCheck_AtOpening(t *testing.T) {
	for name, lose := range machinesLost {
		t.Run(name, func(t *testing.T) {
			path := machinesFile(t)
			rep := reportOf(t, path, partlyChecked)
			require.False(t, rep.Check.Whole)
			require.True(t, rep.Content.OK())
			require.EqualValues(t, 20, rep.Content.Entries)
			changeSummed(t, path, lose)
			_, err := openWith(path, partlyChecked)
			require.ErrorIs(t, err, engine.ErrCorrupt)
			require.ErrorContains(t, err, "bucket machines")
			o := partlyChecked
			o.acceptLostPages = true
			require.NoError(t, openAt(t, path, o).Close())
			require.True(t, reportOf(t, path, partlyChecked).Content.OK())
		})
	}
}

// TestMachinesCheck_DamagedPage uses a page that points back to its parent, which would crash the
// process if bbolt read it.
func TestMachinesCheck_DamagedPage(t *testing.T) {
	path := t.TempDir() + "/test.db"
	e, err := openWith(path, config{})
	require.NoError(t, err)
	var steps []engine.Step
	for i := range 500 {
		steps = append(steps, stepOf(writeOf(fmt.Sprintf("m%03d", i), 0, 1)))
	}
	require.NoError(t, commitSteps(e, steps...))
	var root uint64
	require.NoError(t, e.view(func(tx *buckets.Tx) error { root = tx.Machines.Root(); return nil }))
	require.NoError(t, e.Close())
	raw, err := os.ReadFile(path)
	require.NoError(t, err)
	page := raw[int(root)*pageSizeIn(raw):]
	last := page[int(binary.NativeEndian.Uint16(page[10:]))*16:] // the element of the last child
	binary.NativeEndian.PutUint64(last[8:], root)
	require.NoError(t, os.WriteFile(path, raw, 0o600))
	o := partlyChecked
	o.maxHeadsAtOpen = 1
	for _, o := range []config{partlyChecked, o} {
		_, err = openWith(path, o)
		require.ErrorIs(t, err, engine.ErrCorrupt)
	}
}

// TestContent_ChecksumsLostWhileOpen hides or corrupts the stored checksums of an open file. No write
// can succeed without them, so writing must stop.
func TestContent_ChecksumsLostWhileOpen(t *testing.T) {
	for name, offset := range map[string]int{"missing": len(buckets.SumsKey) - 1, "corrupt": len(buckets.SumsKey) + format.HeaderLen} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "test.db")
			c := withFixedLayout(config{logger: slog.New(slog.DiscardHandler)})
			e, err := openWith(path, c)
			require.NoError(t, err)
			commitBolt(t, e, writeOf("a", 0, 3))

			var entry []byte
			require.NoError(t, e.view(func(tx *buckets.Tx) error {
				entry = slices.Concat(buckets.SumsKey, tx.Counters.Get(buckets.SumsKey))
				return nil
			}))
			b, err := os.ReadFile(path)
			require.NoError(t, err)
			at := bytes.Index(b, entry) + offset
			file, err := os.OpenFile(path, os.O_WRONLY, 0)
			require.NoError(t, err)
			_, err = file.WriteAt([]byte{b[at] ^ 1}, int64(at))
			require.NoError(t, errors.Join(err, file.Close()))

			_, err = e.Check(t.Context())
			require.ErrorIs(t, err, engine.ErrCorrupt)
			if _, err = e.Vacuum(t.Context(), 0); !errors.Is(err, engine.ErrUnsupported) { // as on Windows
				require.ErrorIs(t, err, engine.ErrCorrupt)
			}
			require.ErrorIs(t, commitSteps(e, stepOf(writeOf("a", 3, 1))), engine.ErrCorrupt)
			require.ErrorIs(t, commitSteps(e, stepOf(writeOf("a", 3, 1))), engine.ErrStopped)
			_ = e.Close() // It may report that writing has stopped.

			_, err = SalvageFile(t.Context(), path, path+".salvaged", SalvageOptions{Logger: c.logger})
			require.NoError(t, err)
			e, err = openWith(path+".salvaged", c)
			require.NoError(t, err)
			commitBolt(t, e, writeOf("a", 3, 1))
			require.NoError(t, e.Close())
		})
	}
}

// Open recomputes lost checksums even if it does not check the entire file.
func TestOpen_LargeFileWithoutSums(t *testing.T) {
	o := config{fullCheckBytes: 1}
	path := filepath.Join(t.TempDir(), "game.db")
	e, err := openWith(path, o)
	require.NoError(t, err)
	require.NoError(t, commitSteps(e, stepOf(writeOf("a", 0, 1))))
	want := holds(t, e)
	require.NoError(t, e.Close())
	changeSummed(t, path, func(tx *bbolt.Tx) error { return tx.Bucket(buckets.Counters).Delete(buckets.SumsKey) })
	changeSummed(t, path, func(*bbolt.Tx) error { return nil }) // The other meta page must lack them too.

	e = openAt(t, path, o)
	require.False(t, e.report.Check.Whole)
	require.Equal(t, want, holds(t, e))
	report, err := e.Check(t.Context())
	require.NoError(t, err)
	require.True(t, report.OK())
}
