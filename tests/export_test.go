package savepoint_test

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/long"
)

// command runs a CLI command with the world's kinds, and returns its output.
func (w *world) command(in io.Reader, args ...string) []byte {
	w.t.Helper()
	options := []cli.Option{cli.Options(&savepoint.Options{Archive: newShelf()})}
	for _, k := range w.kinds {
		options = append(options, cli.Kind(k))
	}
	var out, errs bytes.Buffer
	require.Zero(w.t, cli.Run(context.Background(), args, in, &out, &errs, options...), "%v: %s", args, errs.String())
	require.Empty(w.t, notThere.ReplaceAllString(errs.String(), ""))
	return out.Bytes()
}

// notThere matches the message for machines whose first records are not in the database.
var notThere = regexp.MustCompile(`savepoint: .* (not|no longer) in the database.*\n`)

// TestExport_EqualDatabase exports the databases that random operations produce, imports them into
// new ones, and compares the two. The operations then continue on the imported database, and reuse
// the keys of earlier writes. A second export must have the same lines.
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
		require.Equal(t, withoutPositions(lines), withoutPositions(w.command(nil, "export", path)))
		w.edited(path, lines)
		for _, machines := range w.model {
			for _, p := range machines {
				p.gone = p.startsAfter()
			}
		}
		w.opt.Archive = newShelf()
		w.start()
		w.all()
		w.tagged()
		w.run(modelOps(t, 200, 3000))
	}
}

// edited changes fields in lines that were already imported. The import must not skip any of them
// as a duplicate.
func (w *world) edited(path string, text []byte) {
	lines := strings.SplitAfter(string(text), "\n")
	lines = lines[:len(lines)-1]
	for range 20 {
		at := w.rng.IntN(len(lines))
		var fields map[string]any
		d := json.NewDecoder(strings.NewReader(lines[at]))
		d.UseNumber()
		require.NoError(w.t, d.Decode(&fields))
		names := slices.Sorted(maps.Keys(fields))
		names = slices.DeleteFunc(names, func(name string) bool {
			return slices.Contains([]string{"kind", "id", "seq", "pos", "initial", "snapshot", "export_first", "export_lines", "continues"}, name)
		})
		name := names[w.rng.IntN(len(names))]
		switch v := fields[name].(type) {
		case string:
			fields[name] = map[string]string{"origin": "timeout", "version": "0.0.7", "time": "2001-02-03T04:05:06Z"}[name]
			if fields[name] == "" {
				fields[name] = v + "x"
			}
		case json.Number:
			fields[name] = json.Number(v.String() + "1")
		default:
			fields[name] = []string{"another"}
		}
		line, err := json.Marshal(fields)
		require.NoError(w.t, err)
		var out, errs bytes.Buffer
		var options []cli.Option
		for _, k := range w.kinds {
			options = append(options, cli.Kind(k))
		}
		changed := strings.Join(lines[:at], "") + string(line) + "\n" + strings.Join(lines[at+1:], "")
		code := cli.Run(context.Background(), []string{"import", path}, strings.NewReader(changed), &out, &errs, options...)
		require.True(w.t, code != 0 || notThere.MatchString(errs.String()), "%s was changed in\n%sto\n%s\n%s%s", name, lines[at], line, &out, &errs)
	}
}

// tagged looks up the tagged snapshots.
func (w *world) tagged() {
	for k, machines := range w.model {
		for id, p := range machines {
			have := map[uint64]bool{}
			for info, err := range w.stores[k].Snapshots(context.Background(), id, savepoint.SnapshotRange{Tag: "t"}) {
				w.sameError("snapshots", nil, err)
				have[info.Seq] = true
			}
			w.same("snapshots with tags of "+w.kinds[k].Name+" "+id, p.tagged, have)
		}
	}
}

var positions = regexp.MustCompile(`,"pos":[0-9]+`)

func withoutPositions(lines []byte) string { return positions.ReplaceAllString(string(lines), "") }

// TestExport_GivenUp exports a log with a corrupt record and no later state, which import rejects.
// After a recovery has discarded the record, the log is imported with its gap.
func TestExport_GivenUp(t *testing.T) {
	t.Parallel()
	k := ledgerKind(-1)
	path := ledgers(t, k, nil, 10, "a")
	corruptValues(t, path, "events", "a", 4)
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

	db, s := reopen(t, path, k, nil)
	_, err := s.Recover(t.Context(), "a", savepoint.RecoverOptions{Partial: true})
	require.NoError(t, err)
	write(t, s, "a", 4, 6)
	want := history(t, s, "a", savepoint.EventRange{})
	require.NoError(t, db.Close())
	code, lines, errs = command(nil, "export", path)
	require.Zero(t, code, errs)
	path = filepath.Join(t.TempDir(), "new.db")
	for range 2 { // the second import finds that everything already exists
		code, _, errs = command(lines, "import", path)
		require.Zero(t, code, errs)
	}
	_, again, _ := command(nil, "export", path)
	require.Equal(t, withoutPositions(lines), withoutPositions(again))
	db, s = reopen(t, path, k, nil)
	defer db.Close()
	require.Equal(t, want, history(t, s, "a", savepoint.EventRange{}))
	st, err := s.Load(t.Context(), "a")
	require.NoError(t, err)
	require.Equal(t, after(6), st.Value)
	rep, err := s.Verify(t.Context(), "a")
	require.NoError(t, err)
	require.True(t, rep.OK(), "%+v", rep)
}

// TestImport_KeyBeforeDelete checks that an imported deletion expires the idempotency keys before
// it, so that they do not suppress writes to the recreated machine.
func TestImport_KeyBeforeDelete(t *testing.T) {
	ctx, dir := t.Context(), t.TempDir()
	from, to := filepath.Join(dir, "from.db"), filepath.Join(dir, "to.db")
	db := open(t, from, nil)
	s, err := savepoint.Register(db, plainTally())
	require.NoError(t, err)
	_, err = s.Append(ctx, "g", added{N: 1}, savepoint.Key("k"))
	require.NoError(t, err)
	_, err = s.Delete(ctx, "g")
	require.NoError(t, err)
	add(t, s, "g", 1)
	require.NoError(t, db.Close())

	var lines, out bytes.Buffer
	kind := cli.Kind(plainTally())
	require.Zero(t, cli.Run(ctx, []string{"export", from}, nil, &lines, &out, kind), "%s", &out)
	require.Zero(t, cli.Run(ctx, []string{"import", to}, &lines, &out, &out, kind), "%s", &out)

	s, err = savepoint.Register(open(t, to, nil), plainTally())
	require.NoError(t, err)
	head, err := s.Append(ctx, "g", added{N: 1}, savepoint.Key("k"))
	require.NoError(t, err)
	require.False(t, head.Repeated)
}
