//go:build slow

package cli_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keystore"
)

// pay moves coins between two purses in one transaction, with two records for the payer.
func pay(t *testing.T, s *savepoint.Store[purse], from, to string) {
	assert.NoError(t, s.DB().Update(t.Context(), func(tx *savepoint.Tx) error {
		return errors.Join(
			must(s.In(tx, from)).Append(paid{Coins: -2}, paid{Coins: -3}),
			must(s.In(tx, to)).Append(paid{Coins: 5}))
	}))
}

// transfers returns the six lines of an export of two transfers: four of from, then two of to.
func transfers(t *testing.T, from, to string) []string {
	path := filepath.Join(t.TempDir(), "from.db")
	within(t, path, purses, func(s *savepoint.Store[purse]) {
		pay(t, s, from, to)
		pay(t, s, from, to)
	})
	code, out, errs := withPurses(t, "", "export", path)
	require.Zero(t, code, errs)
	return slices.Collect(strings.Lines(out))
}

func join(lines ...[]string) string { return strings.Join(slices.Concat(lines...), "") }

var marks = regexp.MustCompile(`,"(export_first|export_lines|continues)":\w+`)

// TestExport_Marks checks that the export marks are fields of ordinary lines.
func TestExport_Marks(t *testing.T) {
	t.Parallel()
	type line struct {
		ID, Event string
		Seq       int
		First     bool `json:"export_first"`
		Lines     int  `json:"export_lines"`
		Continues bool
	}
	var have []line
	for _, text := range transfers(t, "a", "b") {
		var l line
		require.NoError(t, json.Unmarshal([]byte(text), &l))
		have = append(have, l)
	}
	assert.Equal(t, []line{
		{"a", "paid", 1, true, 0, true}, {"a", "paid", 2, false, 0, false},
		{"a", "paid", 3, false, 0, true}, {"a", "paid", 4, false, 0, false}, {"a", "_snapshot", 4, false, 0, false},
		{"b", "paid", 1, false, 0, false}, {"b", "paid", 2, false, 0, false}, {"b", "_snapshot", 2, false, 8, false},
	}, have)

	path := filepath.Join(t.TempDir(), "small.db")
	within(t, path, purses, func(*savepoint.Store[purse]) {})
	assert.Empty(t, exportOf(t, path))
	within(t, path, purses, func(s *savepoint.Store[purse]) { must(s.Save(t.Context(), "a", purse{})) })
	only := exportOf(t, path)
	assert.Contains(t, only, `,"export_first":true,"export_lines":1}`+"\n")
	code, _, errs := withPurses(t, only, "import", filepath.Join(t.TempDir(), "new.db"))
	assert.Zero(t, code)
	assert.Empty(t, errs)
}

// TestImport_Incomplete imports exports that lack lines or have a bad one, into a new file and into
// one with a machine. Each import fails and stores nothing.
func TestImport_Incomplete(t *testing.T) {
	t.Parallel()
	ab, cd := transfers(t, "a", "b"), transfers(t, "c", "d")
	bad := []string{strings.Replace(ab[5], "paid", "payed", 1)}
	type input struct{ text, wantText, flag string }
	inputs := []input{
		{join(ab[:5]) + ab[5][:20], "line 6: unexpected end of JSON: the export that began on line 1 is truncated", ""},
		{join(ab[1:]), "line 1: this is record 2 of purse/a, but the database has 0 of its records: the start of the export", ""},
		{join(ab[:2], ab[3:]), "line 3: record 4 of purse/a follows record 2: lines of the export are missing", ""},
		{join(ab[4:]), "line 4: an export ends here, but its first line is missing", ""},
		{join(ab[:2], ab[4:]), "line 6: the export that ends here had 8 lines, but the input has 6", ""},
		{join(ab[:4], cd), "line 5: another export begins here, and the one that began on line 1 is truncated", ""},
		{join(cd, ab[:4]), "line 12: the export that began on line 9 is truncated", ""},
		{join(ab[:5], bad), `line 6: kind "purse" has no event "payed"`, ""},
		{marks.ReplaceAllString(join(ab[:5], bad), ""), "nothing from line 1 on was imported", ""},
		{strings.Replace(join(ab), `"export_lines":8`, `"export_lines":8,"export_lost":1`, 1), "lacks 1 record that could not be read", ""},
		{join(ab[:3]), "the records of purse/a end on line 3, in the middle of a write", "-partial"},
	}
	for n := 1; n < len(ab); n++ {
		inputs = append(inputs, input{join(ab[:n]), "the export that began on line 1 is truncated", ""})
	}
	dir := t.TempDir()
	there := filepath.Join(dir, "there.db")
	within(t, there, purses, func(s *savepoint.Store[purse]) { must(s.Append(t.Context(), "x", paid{})) })
	before := exportOf(t, there)
	for _, in := range long.Pick(inputs[:3], inputs) {
		for _, path := range []string{there, filepath.Join(dir, "new.db")} {
			code, out, errs := withPurses(t, in.text, append([]string{"import", path}, strings.Fields(in.flag)...)...)
			assert.Equal(t, 3, code, in.wantText)
			assert.Contains(t, errs, in.wantText)
			assert.Equal(t, 2, strings.Count(errs, "savepoint: "), errs)
			assert.Empty(t, out)
		}
		assert.Equal(t, before, exportOf(t, there), in.wantText)
		assert.Len(t, must(os.ReadDir(dir)), 1, in.wantText)
	}
}

// TestImport_Pieces imports exports that were concatenated, split, filtered or mixed with other
// lines.
func TestImport_Pieces(t *testing.T) {
	t.Parallel()
	ab, cd := transfers(t, "a", "b"), transfers(t, "c", "d")
	other := []string{`{"kind":"purse","id":"x","event":"paid"}` + "\n"}
	for name, c := range map[string]struct {
		parts   []string
		flag    string
		records int
	}{
		"concatenated": {[]string{join(ab, cd)}, "", 12},
		"twice":        {[]string{join(ab, ab), join(ab)}, "", 6},
		"mixed":        {[]string{join(other, ab), join(cd, other)}, "", 13},
		"split":        {[]string{join(ab[:2]), join(ab[2:5]), join(ab[5:])}, "-partial", 6},
		"filtered":     {[]string{join(ab[4:])}, "-partial", 2},
	} {
		path := filepath.Join(t.TempDir(), "new.db")
		for _, part := range c.parts {
			code, _, errs := withPurses(t, part, append([]string{"import", path}, strings.Fields(c.flag)...)...)
			assert.Zero(t, code, "%s: %s", name, errs)
		}
		assert.Equal(t, c.records, strings.Count(recordsOf(t, path), "\n"), name)
	}
	code, _, errs := withPurses(t, join(ab), "import", savepoint.Memory)
	assert.Zero(t, code, errs)
	code, _, errs = withPurses(t, "", "import", "new.db", "-partial", "-map", "map.json")
	assert.Equal(t, 2, code)
	assert.Contains(t, errs, "-partial (for exports) and -map (for the logs of other programs) cannot be combined")
}

// TestImport_Killed kills an import that has read one half of a transaction and many records after
// it. The file has none of them, and the next import stores everything.
func TestImport_Killed(t *testing.T) {
	const variable = "SAVEPOINT_TEST_IMPORT_INTO"
	if path := os.Getenv(variable); path != "" {
		os.Exit(cli.Run(t.Context(), []string{"import", path}, os.Stdin, io.Discard, os.Stderr, cli.Kind(purses)))
	}
	long.Sweep(t)
	t.Parallel()
	from, dir := filepath.Join(t.TempDir(), "from.db"), t.TempDir()
	to := filepath.Join(dir, "to.db")
	within(t, from, purses, func(s *savepoint.Store[purse]) {
		pay(t, s, "a", "z")
		for range 5000 { // more than the pipe and the import's queue hold
			s.Go(t.Context(), "m", paid{Coins: 1})
		}
	})
	within(t, to, purses, func(s *savepoint.Store[purse]) { must(s.Append(t.Context(), "x", paid{})) })
	lines, before := exportOf(t, from), exportOf(t, to)

	child := exec.Command(os.Args[0], "-test.run=^TestImport_Killed$")
	child.Env, child.Stderr = append(os.Environ(), variable+"="+to), os.Stderr
	in := must(child.StdinPipe())
	require.NoError(t, child.Start())
	_, err := io.WriteString(in, lines[:strings.Index(lines, `"id":"z"`)])
	require.NoError(t, errors.Join(err, child.Process.Kill()))
	require.Error(t, child.Wait())
	require.True(t, before == exportOf(t, to), "the killed import has stored records")

	code, out, errs := withPurses(t, lines, "import", to)
	require.Zero(t, code, errs)
	assert.Equal(t, "5,003 records of 3 machines imported, 0 already present\n", out)
	assert.Len(t, must(os.ReadDir(dir)), 1, "the copy of the killed import is removed")
}

// TestImport_SameDatabase checks that the file that an import swaps in is still the same database:
// it stays behind its symbolic link, and keeps its permissions, its positions and the keys of its
// machines.
func TestImport_SameDatabase(t *testing.T) {
	t.Parallel()
	dir, keys := t.TempDir(), t.TempDir()
	path, link := filepath.Join(dir, "games.db"), filepath.Join(dir, "link.db")
	erasable, options := purses, &savepoint.Options{KeyStore: keystore.Dir(keys)}
	erasable.Erasable = true
	db := must(savepoint.Open(path, options))
	head := must(must(savepoint.Register(db, erasable)).Append(t.Context(), "x", paid{}))
	require.NoError(t, db.Close())
	require.NoError(t, os.Chmod(path, 0o640))
	mode := must(os.Stat(path)).Mode()
	if err := os.Symlink(path, link); err != nil {
		t.Skip(err)
	}

	var errs bytes.Buffer
	in := strings.NewReader(join(transfers(t, "a", "b")))
	require.Zero(t, cli.Run(t.Context(), []string{"import", link}, in, io.Discard, &errs, cli.Kind(erasable), cli.Options(options)), &errs)
	assert.Empty(t, errs.String())
	assert.Equal(t, mode, must(os.Stat(path)).Mode())
	assert.Equal(t, path, must(os.Readlink(link)))

	db = must(savepoint.Open(path, options))
	defer db.Close()
	s := must(savepoint.Register(db, erasable))
	assert.Equal(t, head.Pos, must(s.Load(t.Context(), "x")).Pos)
	assert.Equal(t, 10, must(s.Load(t.Context(), "b")).Value.Coins)
	for _, id := range []string{"x", "a"} {
		assert.NoError(t, s.Purge(t.Context(), id), "the database owns the key of %s", id)
	}
}

// TestImport_ContinuousBackup checks that the backup continues after an import, and that the time
// before the import can still be restored.
func TestImport_ContinuousBackup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir, backups := t.TempDir(), t.TempDir()
		path := filepath.Join(dir, "games.db")
		serve := func() {
			var o savepoint.Options
			o.Backup.Directory = backups
			db := must(savepoint.Open(path, &o))
			must(must(savepoint.Register(db, purses)).Append(t.Context(), "x", paid{}))
			require.NoError(t, db.Close())
		}
		serve()
		time.Sleep(time.Millisecond) // The fake clock does not move by itself.
		before := time.Now().Format(exactTime)
		time.Sleep(time.Millisecond)
		code, _, errs := withPurses(t, join(transfers(t, "a", "b")), "import", path)
		require.Zero(t, code, errs)
		serve()
		from := filepath.Join(backups, "games.db")
		good(t, "restore", path+".before", "-from", from, "-to", before, "-nearest")
		assert.Equal(t, 1, strings.Count(recordsOf(t, path+".before"), "\n"))
		good(t, "restore", path+".after", "-from", from)
		assert.Equal(t, recordsOf(t, path), recordsOf(t, path+".after"))
	})
}

// writerFunc is an io.Writer.
type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

// TestExport_WhileWritten commits a transaction on a server while the transaction's first machine
// is being printed and its last one has not been read yet. The export contains neither half.
func TestExport_WhileWritten(t *testing.T) {
	long.SkipOnWindows(t, "the admin socket")
	t.Parallel()
	path := filepath.Join(t.TempDir(), "live.db")
	db := must(savepoint.Open(path, &savepoint.Options{Admin: true}))
	defer db.Close()
	s := must(savepoint.Register(db, purses))
	pay(t, s, "a", "z")
	for n := range 20 { // enough output to stall the reading of z
		must(s.Append(t.Context(), fmt.Sprint("m", n), paid{Note: strings.Repeat("x", 200<<10)}))
	}
	var out bytes.Buffer
	require.Zero(t, cli.Run(t.Context(), []string{"export", path}, nil, writerFunc(func(b []byte) (int, error) {
		if out.Len() == 0 {
			pay(t, s, "a", "z")
		}
		return out.Write(b)
	}), io.Discard))
	assert.Equal(t, 2, strings.Count(out.String(), `"id":"a"`))
	assert.Equal(t, 1, strings.Count(out.String(), `"id":"z"`))
}

// TestImport_Check imports an event that the current Check rejects. It is accepted as part of an
// export, but not from another program's log.
func TestImport_Check(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	from := filepath.Join(dir, "from.db")
	within(t, from, purses, func(s *savepoint.Store[purse]) {
		must(s.Append(t.Context(), "a", paid{Coins: 1}))
		require.NoError(t, s.Redact(t.Context(), "a", []uint64{1}, func(r *savepoint.Record[purse]) error {
			r.Event = paid{Coins: 500}
			return nil
		}))
	})
	_, export, _ := withPurses(t, "", "export", from)
	unmarked := marks.ReplaceAllString(export, "")
	mapping := filepath.Join(dir, "map.json")
	require.NoError(t, os.WriteFile(mapping, []byte(`{"kind":"purse","id":"{id}","events":[{"event":"paid","data":"{data}"}]}`), 0o600))
	for _, c := range []struct {
		text  string
		flags []string
		code  int
	}{{export, nil, 0}, {unmarked, nil, 0}, {positions.ReplaceAllString(unmarked, ""), nil, 3}, {export, []string{"-map", mapping}, 3}} {
		code, _, errs := withPurses(t, c.text, append([]string{"import", filepath.Join(t.TempDir(), "new.db")}, c.flags...)...)
		assert.Equal(t, c.code, code, errs)
		assert.Equal(t, c.code != 0, strings.Contains(errs, "more than 100 coins"), errs)
	}
}
