//go:build slow

package bolt

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
)

// scrubbedFile returns an open file with 40 machines whose values are in the buckets, and its path.
func scrubbedFile(t *testing.T, c config) (*Engine, string) {
	t.Helper()
	_, after := grownFile(t)
	path := t.TempDir() + "/test.db"
	require.NoError(t, os.WriteFile(path, after, 0o600))
	return openAt(t, path, c), path
}

// firstBlock returns what the file has before the first block of events of a machine: its key, and
// the magic of the value.
func firstBlock(t *testing.T, e *Engine, machine string) (text []byte) {
	t.Helper()
	require.NoError(t, e.view(func(tx *buckets.Tx) error {
		h, err := layout.ParseHead(tx.Machines.Get([]byte(machine)), []byte(machine))
		text = append(buckets.AppendValueKey(nil, h.Number, 1), "SvPt"...)
		return err
	}))
	return text
}

// TestScrub_Finds scrubs a file while it is written. An intact file yields no findings, and a
// corrupt value is reported with its machine.
func TestScrub_Finds(t *testing.T) {
	for _, c := range []config{{}, {journalBytes: 1 << 20, journalMaxBytes: 1 << 20}} {
		e, path := scrubbedFile(t, c)
		var found []engine.Damage
		rounds := 0
		pass := engine.Pass{
			Rest: func(string, int64) error {
				rounds++
				if rounds%7 == 0 { // values come, change and go in between
					m := fmt.Sprintf("machine %02d", rounds%40)
					h, err := e.Load(t.Context(), m, engine.LoadRange{}, nil)
					require.NoError(t, err)
					commitBolt(t, e, writeOf(m, h.Seq, 5, h.Seq+5))
				}
				return nil
			},
			Found: func(d *engine.Damage, stored []byte) {
				assert.NotEmpty(t, stored)
				found = append(found, *d)
			},
		}
		rep, err := e.Scrub(t.Context(), pass)
		require.NoError(t, err)
		assert.True(t, rep.OK(), "%+v", rep)
		assert.Empty(t, found)
		assert.Greater(t, rounds, 10)

		whole, err := e.Check(t.Context())
		require.NoError(t, err)
		assert.Positive(t, whole.Entries)
		payload := func(at int64) int64 { return at + buckets.ValueKeyLen + 60 }
		require.Positive(t, damageAt(t, path, firstBlock(t, e, "machine 07"), payload))
		pass.Rest = func(string, int64) error { return nil }
		rep, err = e.Scrub(t.Context(), pass)
		require.NoError(t, err)
		assert.EqualValues(t, 1, rep.Damaged)
		require.Len(t, found, 1)
		assert.Equal(t, "machine 07", found[0].Machine)
		assert.Equal(t, "event", found[0].Part)
		assert.EqualValues(t, 1, found[0].Seq)
		assert.Empty(t, rep.Differs, "the damage of a value is no lost page")
	}
}

// TestScrub_GoesOn checks that an interrupted pass resumes where it stopped, and reads each value
// once.
func TestScrub_GoesOn(t *testing.T) {
	e, _ := scrubbedFile(t, config{})
	want, err := e.Check(t.Context())
	require.NoError(t, err)
	enough := errors.New("enough")
	entries := int64(0)
	from := ""
	for more := true; more; {
		n := 0
		rep, err := e.Scrub(t.Context(), engine.Pass{From: from, Found: func(d *engine.Damage, _ []byte) { t.Error(d) }, Rest: func(place string, _ int64) error {
			from = place
			n++
			if n == 3 {
				return enough
			}
			return nil
		}})
		entries += rep.Entries
		assert.Empty(t, rep.Differs)
		more = errors.Is(err, enough)
		if !more {
			require.NoError(t, err)
		}
	}
	assert.Equal(t, want.Entries, entries)
}

// TestScrub_Page checks that a corrupt page is reported, and that the pages after it are read.
func TestScrub_Page(t *testing.T) {
	e, path := scrubbedFile(t, config{})
	sound, err := e.Check(t.Context())
	require.NoError(t, err)
	flags := func(at int64) int64 { return at - at%e.handle.PageSize() + 8 }
	require.Positive(t, damageAt(t, path, firstBlock(t, e, "machine 20"), flags))
	var found []engine.Damage
	rep, err := e.Scrub(t.Context(), engine.Pass{Rest: func(string, int64) error { return nil }, Found: func(d *engine.Damage, _ []byte) { found = append(found, *d) }})
	require.NoError(t, err)
	require.Len(t, found, 1)
	assert.Equal(t, "page", found[0].Part)
	require.ErrorIs(t, found[0].Why, engine.ErrCorrupt)
	assert.Greater(t, rep.Entries, sound.Entries/2, "the others were read")
}

// TestScrub_Unreadable checks that an unreadable page is reported with its number. All other pages
// are read, including later ones, and the file remains writable.
func TestScrub_Unreadable(t *testing.T) {
	for _, c := range []config{{}, {journalBytes: 1 << 20}} {
		bad := map[int64]bool{} // page offsets
		size := int64(os.Getpagesize())
		c.seams.readPage = func(r io.ReaderAt, b []byte, at int64) (int, error) {
			for page := at / size * size; page < at+int64(len(b)); page += size {
				if bad[page] {
					return 0, syscall.EIO
				}
			}
			return r.ReadAt(b, at)
		}
		e, path := scrubbedFile(t, c)
		sound, err := e.Check(t.Context())
		require.NoError(t, err)
		all, err := os.ReadFile(path)
		require.NoError(t, err)
		for page := 0; page < len(all); page += int(size) { // some of them are free
			if bytes.Contains(all[page:min(page+int(size), len(all))], firstBlock(t, e, "machine 20")) {
				bad[int64(page)] = true
			}
		}
		var found []engine.Damage
		pass := engine.Pass{Rest: func(string, int64) error { return nil }, Found: func(d *engine.Damage, _ []byte) { found = append(found, *d) }}
		rep, err := e.Scrub(t.Context(), pass)
		require.NoError(t, err)
		require.Len(t, found, 1)
		assert.Equal(t, "page", found[0].Part)
		require.ErrorIs(t, found[0].Why, engine.ErrCorrupt)
		require.ErrorIs(t, found[0].Why, syscall.EIO)
		_, after, _ := strings.Cut(found[0].Why.Error(), "read page ")
		number, _, _ := strings.Cut(after, ":")
		page, err := strconv.ParseInt(number, 10, 64)
		require.NoError(t, err, found[0].Why)
		assert.True(t, bad[page*size], "page %d", page)
		assert.EqualValues(t, 1, rep.Damaged)
		assert.Greater(t, rep.Entries, sound.Entries*9/10, "the others were read")
		h, err := e.Load(t.Context(), "machine 07", engine.LoadRange{}, nil)
		require.NoError(t, err)
		commitBolt(t, e, writeOf("machine 07", h.Seq, 5))
		found = nil
		clear(bad)
		_, err = e.Scrub(t.Context(), pass)
		require.NoError(t, err)
		assert.Empty(t, found, "a disk that has recovered")
	}
}
