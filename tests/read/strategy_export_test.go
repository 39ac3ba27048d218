//go:build slow

package read_test

import (
	"bytes"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// TestExport_EqualDatabase exports the databases that random operations produce, imports them into
// new ones, and compares the two. The operations then continue on the imported database, and reuse
// the keys of earlier writes. A second export must have the same records.
func TestExport_EqualDatabase(t *testing.T) {
	t.Parallel()
	for seed := range long.Seeds(t, long.N(t, long.Pick(1, 2), 200)) {
		dir := t.TempDir()
		path := filepath.Join(dir, "first.db")
		w := newWorld(t, seed, savepoint.Options{NoVerify: true}, false, func(o *savepoint.Options) *savepoint.DB {
			db, err := savepoint.Open(path, o)
			require.NoError(t, err)
			return db
		})
		w.run(modelOps(t, 400, 3000))
		lines := w.command(nil, "export", path)
		path = filepath.Join(dir, "second.db")
		w.command(bytes.NewReader(lines), "import", path)
		require.Contains(t, string(w.command(bytes.NewReader(lines), "import", path)), "0 records of")
		require.Equal(t, lasting(lines), lasting(w.command(nil, "export", path)))
		w.edited(path, lines)
		for _, machines := range w.model {
			for _, p := range machines {
				p.gone = p.startsAfter()
			}
		}
		w.opt.Archive = dbtest.NewShelf()
		w.start()
		w.all()
		w.tagged()
		w.run(modelOps(t, 200, 3000))
	}
}

var positions = regexp.MustCompile(`,"pos":[0-9]+`)

// An import takes further snapshots, and prunes others. Only those with tags must stay.
var (
	untagged  = regexp.MustCompile(`(?m)^.*"event":"_snapshot","version":"[0-9.]+","reason":"[^"]+","data".*\n`)
	lineCount = regexp.MustCompile(`,"export_lines":[0-9]+`)

	// A snapshot of a record that changes no state is printed with its state only if the event
	// before that record has no snapshot.
	repeatable = regexp.MustCompile(`("event":"_(?:marked|deleted)".*\n.*"event":"_snapshot"),"version":"[0-9.]+"(.*?),"data":.*,"after_gap":true`)
)

// lasting returns the parts of an export that an import does not change.
func lasting(lines []byte) string {
	for _, varying := range []*regexp.Regexp{positions, untagged, lineCount} {
		lines = varying.ReplaceAll(lines, nil)
	}
	return repeatable.ReplaceAllString(string(lines), "$1$2")
}

// TestExport_GivenUp exports a log with a corrupt record and no later state, which import rejects.
// After a recovery has discarded the record, the log is imported with its gap.
func TestExport_GivenUp(t *testing.T) {
	t.Parallel()
	k := ledger.Kind(-1)
	path := ledger.File(t, k, nil, 10, "a")
	dbfile.CorruptValues(t, path, "events", "a", 4)
	command := func(in []byte, args ...string) (int, []byte, string) {
		var out, errs bytes.Buffer
		code := cli.Run(t.Context(), args, bytes.NewReader(in), &out, &errs, cli.Kind(k))
		return code, out.Bytes(), errs.String()
	}
	code, lines, errs := command(nil, "export", path)
	require.Equal(t, 1, code)
	require.Contains(t, errs, "omitted 1 record that could not be read")
	code, _, errs = command(lines, "import", filepath.Join(t.TempDir(), "new.db"))
	require.Equal(t, 3, code)
	require.Contains(t, errs, "the export that ends here lacks 1 record that could not be read")
	code, _, errs = command(lines, "import", filepath.Join(t.TempDir(), "new.db"), "-partial")
	require.Equal(t, 3, code)
	require.Contains(t, errs, "some of its records are missing, and no state follows them")

	db, s := ledger.Reopen(t, path, k, nil)
	_, err := s.Recover(t.Context(), "a", savepoint.RecoverOptions{Partial: true})
	require.NoError(t, err)
	ledger.Write(t, s, "a", 4, 6)
	want := ledger.History(t, s, "a", savepoint.EventRange{})
	require.NoError(t, db.Close())
	code, lines, errs = command(nil, "export", path)
	require.Zero(t, code, errs)
	path = filepath.Join(t.TempDir(), "new.db")
	for range 2 { // the second import finds that everything already exists
		code, _, errs = command(lines, "import", path)
		require.Zero(t, code, errs)
	}
	_, again, _ := command(nil, "export", path)
	require.Equal(t, lasting(lines), lasting(again))
	db, s = ledger.Reopen(t, path, k, nil)
	defer db.Close()
	require.Equal(t, want, ledger.History(t, s, "a", savepoint.EventRange{}))
	st, err := s.Load(t.Context(), "a")
	require.NoError(t, err)
	require.Equal(t, ledger.After(6), st.Value)
	rep, err := s.Verify(t.Context(), "a")
	require.NoError(t, err)
	require.True(t, rep.OK(), "%+v", rep)
}

// TestImport_KeyBeforeDelete checks that an imported deletion expires the idempotency keys before
// it, so that they do not suppress writes to the recreated machine.
func TestImport_KeyBeforeDelete(t *testing.T) {
	ctx, dir := t.Context(), t.TempDir()
	from, to := filepath.Join(dir, "from.db"), filepath.Join(dir, "to.db")
	db := dbtest.Open(t, from, nil)
	s, err := savepoint.Register(db, tally.Plain())
	require.NoError(t, err)
	_, err = s.Append(ctx, "g", tally.Added{N: 1}, savepoint.Key("k"))
	require.NoError(t, err)
	_, err = s.Delete(ctx, "g")
	require.NoError(t, err)
	tally.Add(t, s, "g", 1)
	require.NoError(t, db.Close())

	var lines, out bytes.Buffer
	kind := cli.Kind(tally.Plain())
	require.Zero(t, cli.Run(ctx, []string{"export", from}, nil, &lines, &out, kind), "%s", &out)
	require.Zero(t, cli.Run(ctx, []string{"import", to}, &lines, &out, &out, kind), "%s", &out)

	s, err = savepoint.Register(dbtest.Open(t, to, nil), tally.Plain())
	require.NoError(t, err)
	head, err := s.Append(ctx, "g", tally.Added{N: 1}, savepoint.Key("k"))
	require.NoError(t, err)
	require.False(t, head.Repeated)
}

// The base of a deleted game cannot be loaded, but an import must still compare it with the line.
func TestExport_EditedBaseOfDeletedGame(t *testing.T) {
	t.Parallel()
	k := ledger.Kind(-1)
	path := ledger.File(t, k, nil, 4, "a")
	db, s := ledger.Reopen(t, path, k, nil)
	_, err := s.Delete(t.Context(), "a")
	require.NoError(t, err)
	_, err = s.Compact(t.Context(), "a", savepoint.Latest())
	require.NoError(t, err)
	require.NoError(t, db.Close())
	kind := cli.Kind(k)
	command := func(in string, args ...string) (int, string, string) {
		var out, errs bytes.Buffer
		code := cli.Run(t.Context(), args, strings.NewReader(in), &out, &errs, kind)
		return code, out.String(), errs.String()
	}
	code, lines, errs := command("", "export", path)
	require.Zero(t, code, errs)
	code, _, errs = command(lines, "import", path)
	require.Zero(t, code, errs)
	code, _, errs = command(strings.Replace(lines, `"Count":4`, `"Count":5`, 1), "import", path)
	require.NotZero(t, code, errs)
	require.Contains(t, errs, "has different data")

	// A later release cannot decode that state, so it can only compare the stored form.
	type counted struct{ Count int }
	later := savepoint.Kind[counted]{Name: k.Name, Version: savepoint.V(2, 0, 0), Unrecorded: true, Migrations: []savepoint.Migration{{
		From: savepoint.V(1, 0, 0), To: savepoint.V(2, 0, 0),
		Up: func(d savepoint.Doc) (savepoint.Doc, error) { return savepoint.Doc{"Count": d["Count"]}, nil },
	}}}
	kind = cli.Kind(later)
	for count, differs := range map[string]bool{"4": false, "5": true} {
		code, _, errs = command(strings.Replace(lines, `"Count":4`, `"Count":`+count, 1), "import", path)
		require.Zero(t, code, errs)
		require.Equal(t, differs, strings.Contains(errs, "other states than the database"), errs)
	}
}
