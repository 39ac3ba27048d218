package cli_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// purse holds a player's coins. Its New function returns a different state each time.
type purse struct {
	Born  int64
	Coins int
	Rolls []int
}

type paid struct {
	Coins int
	Note  string
}

func (e paid) Check(*purse, savepoint.Meta) error {
	if e.Coins > 100 {
		return errors.New("more than 100 coins at once")
	}
	return nil
}

func (e paid) Apply(p *purse, _ savepoint.Meta) error { p.Coins += e.Coins; return nil }

type rolled struct{}

func (rolled) Apply(p *purse, m savepoint.Meta) error {
	p.Rolls = append(p.Rolls, m.Rand().IntN(1000))
	return nil
}

var purses = savepoint.Kind[purse]{Name: "purse", Events: savepoint.Events[purse]{"paid": paid{}, "rolled": rolled{}}, Unrecorded: true,
	New: func() purse { return purse{Born: rand.Int64()} }}

// withPurses runs a command in a binary that has the purse kind.
func withPurses(t *testing.T, stdin string, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	var out, errs bytes.Buffer
	code = cli.Run(t.Context(), args, strings.NewReader(stdin), &out, &errs, cli.Kind(purses))
	return code, out.String(), errs.String()
}

var positions = regexp.MustCompile(`"pos":[0-9]+,`)

// untagged matches the line of a snapshot without tags. Where those are depends on when a file was closed.
var untagged = regexp.MustCompile(`(?m)^.*"event":"_snapshot","version":"[0-9.]+","reason":"[a-z ]+","data".*\n`)

var lineCount = regexp.MustCompile(`,"export_lines":[0-9]+`)

// recordsOf is like exportOf, but omits the untagged snapshots.
func recordsOf(t *testing.T, path string) string {
	t.Helper()
	return lineCount.ReplaceAllString(untagged.ReplaceAllString(exportOf(t, path), ""), "")
}

// exportOf returns the export of a file.
func exportOf(t *testing.T, path string) string {
	t.Helper()
	code, out, errs := withPurses(t, "", "export", path)
	require.Zero(t, code, errs)
	return positions.ReplaceAllString(out, "")
}

// randomLines returns import lines with the interleaved records of several machines.
func randomLines(rng *rand.Rand, n int) (lines []string) {
	seq := map[string]int{}
	for i := range n {
		id := string(rune('a' + rng.IntN(3)))
		seq[id]++
		begin := fmt.Sprintf(`{"kind":"purse","id":%q,"seq":%d,"time":"2026-12-21T08:00:%02dZ","actor":"ann"`, id, seq[id], i)
		if seq[id] == 1 {
			begin += `,"initial":{"Born":7,"Coins":0,"Rolls":null}`
		}
		lines = append(lines, fmt.Sprintf(`%s,"event":"paid","data":{"Coins":%d,"Note":"a note"}}`, begin, rng.IntN(100)))
	}
	return lines
}

// badLines lists ways to make a line invalid, each with the expected error.
var badLines = []struct {
	name, wantText string
	spoil          func(line string) string
}{
	{"a rule", "more than 100 coins", func(l string) string { return strings.Replace(l, `"data":{"Coins":`, `"data":{"Coins":1000`, 1) }},
	{"too large", "too large", func(l string) string { return strings.Replace(l, "a note", strings.Repeat("x", 1<<20), 1) }},
	{"too long", "longer than", func(l string) string { return strings.Replace(l, "a note", strings.Repeat("x", 13<<20), 1) }},
	{"cut", "unexpected end of JSON", func(l string) string { return l[:len(l)/2+1] }},
	{"two objects", "after the first value", func(l string) string { return l + l }},
	{"an old Mac", "after the first value", func(l string) string { return l + "\r" + l }},
	{"an unpaired surrogate", "unpaired UTF-16 surrogate", func(l string) string { return strings.Replace(l, "a note", `\ud83c`, 1) }},
	{"an unknown field", `unknown field "player"`, func(l string) string { return strings.Replace(l, `"actor"`, `"player"`, 1) }},
	{"an unknown field of the event", "Coin", func(l string) string { return strings.Replace(l, `"Note"`, `"Coin"`, 1) }},
	{"a field twice", "duplicate field", func(l string) string { return strings.Replace(l, `"Note"`, `"Coins":1,"Note"`, 1) }},
	{"an unknown event", "no event", func(l string) string { return strings.Replace(l, `"paid"`, `"payed"`, 1) }},
	{"an unknown origin", "use user, system", func(l string) string { return strings.Replace(l, `"actor"`, `"origin":"User","actor"`, 1) }},
	{"a number as an id", "id is 5: put it in quotes", func(l string) string { return regexp.MustCompile(`"id":"."`).ReplaceAllString(l, `"id":5`) }},
	{"a number in quotes", `seq is "1": use a non-negative integer`, func(l string) string { return regexp.MustCompile(`"seq":\d+`).ReplaceAllString(l, `"seq":"1"`) }},
	{"no time", "time is invalid", func(l string) string { return strings.Replace(l, "T08:", "T88:", 1) }},
	{"a list", "it is an array", func(l string) string { return "[" + l + "]" }},
	{"several lines", `use "jq -c ." to put it on one`, func(l string) string { return strings.ReplaceAll(l, ",", ",\n") }},
	{"a gap", "(is|are) missing|import the records in between first|initial is allowed only on record 1", func(l string) string { return regexp.MustCompile(`"seq":`).ReplaceAllString(l, `"seq":9`) }},
}

// TestImport_EndsAtTheBadLine makes one line of a random input invalid at a time. Each import stops
// at that line and reports it, and the next import continues from there. The final database equals
// the result of a single valid import.
func TestImport_EndsAtTheBadLine(t *testing.T) {
	t.Parallel()
	for seed := range long.Seeds(t, long.N(t, 1, 20)) {
		rng := rand.New(rand.NewPCG(seed, 1))
		lines := randomLines(rng, 55)
		dir := t.TempDir()
		good, path := filepath.Join(dir, "good.db"), filepath.Join(dir, "new.db")
		code, _, errs := withPurses(t, strings.Join(lines, "\n"), "import", good)
		require.Zero(t, code, errs)
		at, stored := rng.IntN(3), 0
		for _, n := range rng.Perm(len(badLines)) {
			bad := badLines[n]
			spoilt := append([]string(nil), lines...)
			spoilt[at] = bad.spoil(lines[at])
			code, out, errs := withPurses(t, strings.Join(spoilt, "\n"), "import", path)
			assert.Equal(t, 3, code, bad.name)
			assert.Contains(t, errs, fmt.Sprintf("line %d: ", at+1), bad.name)
			assert.Regexp(t, regexp.MustCompile(bad.wantText), errs, bad.name)
			assert.Less(t, len(errs), 1000, bad.name)
			if out != "" { // there is no output if the first line was invalid
				assert.Regexp(t, fmt.Sprintf("^%d records? of . machines? imported, %d already present\n$", at-stored, stored), out, bad.name)
			}
			stored = at
			at += rng.IntN(4)
		}
		code, _, errs = withPurses(t, strings.Join(lines, "\n"), "import", path)
		require.Zero(t, code, errs)
		require.Equal(t, recordsOf(t, good), recordsOf(t, path))
	}
}

// TestImport_AnotherHistory changes a random line so that it conflicts with an existing record. The
// import reports the line and changes nothing.
func TestImport_AnotherHistory(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(long.Seed(t), 1))
	lines := randomLines(rng, 12)
	path := filepath.Join(t.TempDir(), "there.db")
	code, _, errs := withPurses(t, strings.Join(lines[:10], "\n"), "import", path)
	require.Zero(t, code, errs)
	there := exportOf(t, path)
	for wantText, change := range map[string][2]string{
		"starts from a different state, which has different data: Born": {`"Born":7`, `"Born":8`},
		"has the time 2026-12-21 08:":                                   {"T08:", "T09:"},
		`has actor "ann", not "bob"`:                                    {"ann", "bob"},
		"has different data: Note":                                      {"a note", "another note"},
		"is the event paid, not rolled":                                 {`"paid","data":{"Coins":`, `"rolled","data":{"C":`},
		`has correlation "", not "request"`:                             {`"actor"`, `"correlation":"request","actor"`},
	} {
		at := rng.IntN(10)
		for !strings.Contains(lines[at], change[0]) {
			at = rng.IntN(10)
		}
		other := append([]string(nil), lines...)
		other[at] = strings.Replace(lines[at], change[0], change[1], 1)
		code, _, errs := withPurses(t, strings.Join(other, "\n"), "import", path)
		assert.Equal(t, 3, code, wantText)
		assert.Contains(t, errs, fmt.Sprintf("line %d: ", at+1))
		assert.Contains(t, errs, "already exists with a different history")
		assert.Contains(t, errs, wantText)
		assert.Equal(t, there, exportOf(t, path), wantText)
	}
}

// TestImport_Parts checks that the second part of a file continues the first, even with another
// program's numbering, and is rejected without the first.
func TestImport_Parts(t *testing.T) {
	t.Parallel()
	lines := randomLines(rand.New(rand.NewPCG(1, 1)), 12)
	dir := t.TempDir()
	whole, parts := filepath.Join(dir, "whole.db"), filepath.Join(dir, "parts.db")
	for _, c := range []struct {
		path string
		from []string
		code int
	}{{whole, lines, 0}, {parts, lines[7:], 3}, {parts, lines[:7], 0}, {parts, lines[7:], 0}, {parts, lines[7:], 0}, {parts, lines, 0}} {
		code, _, errs := withPurses(t, strings.Join(c.from, "\n"), "import", c.path)
		require.Equal(t, c.code, code, errs)
	}
	assert.Equal(t, recordsOf(t, whole), recordsOf(t, parts))
}

// TestExport_Purses moves machines whose states do not follow from their events alone, with
// strings, keys and times that JSON cannot represent.
func TestExport_Purses(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	from, to := filepath.Join(dir, "from.db"), filepath.Join(dir, "to.db")
	now := time.Date(12026, 12, 21, 8, 0, 0, 123456000, time.UTC)
	db, err := savepoint.Open(from, &savepoint.Options{Now: func() time.Time { return now }})
	require.NoError(t, err)
	s, err := savepoint.Register(db, purses)
	require.NoError(t, err)
	for _, id := range []string{"a", "b"} {
		for range 3 {
			_, err = s.Append(t.Context(), id, rolled{}, savepoint.By("\xFF"), savepoint.Tag("x", "\xFE"), savepoint.Because("\xFD"))
			require.NoError(t, err)
		}
		now = time.Date(-3000, 2, 28, 23, 59, 59, 0, time.UTC)
	}
	_, err = s.Append(t.Context(), "a", paid{Coins: 5, Note: "\xFC"}, savepoint.Key("order\xFF"))
	require.NoError(t, err)
	want, err := s.Load(t.Context(), "a")
	require.NoError(t, err)
	require.NoError(t, db.Close())

	lines := exportOf(t, from)
	code, out, errs := withPurses(t, lines, "import", to)
	require.Zero(t, code, errs)
	assert.Equal(t, "7 records of 2 machines imported, 0 already present\n", out)
	assert.Empty(t, errs)
	assert.Equal(t, lines, exportOf(t, to))
	code, _, errs = withPurses(t, lines, "import", to)
	require.Zero(t, code, errs)
	code, _, errs = withPurses(t, "", "verify", to)
	require.Zero(t, code, errs)

	db, err = savepoint.Open(to, nil)
	require.NoError(t, err)
	defer db.Close()
	s, err = savepoint.Register(db, purses)
	require.NoError(t, err)
	again, err := s.Append(t.Context(), "a", paid{Coins: 5, Note: "\xFC"}, savepoint.Key("order\xFF"))
	require.NoError(t, err)
	assert.True(t, again.Repeated)
	have, err := s.Load(t.Context(), "a")
	require.NoError(t, err)
	assert.Equal(t, want.Value, have.Value)
	assert.Equal(t, want.Updated, have.Updated)

	// Exports from older releases have no seeds.
	old := regexp.MustCompile(`,"seed":"[^"]*"`).ReplaceAllString(lines, "")
	code, _, errs = withPurses(t, old, "import", filepath.Join(dir, "old.db"))
	require.Zero(t, code, errs)
	assert.Contains(t, errs, "the random seeds of 6 records")
}

// chest is version 2 of purse, in which the coins and their event are renamed to gold.
type chest struct{ Gold int }

type earned struct{ Gold int }

func (e earned) Check(*chest, savepoint.Meta) error {
	if e.Gold < 10 {
		return errors.New("less than 10: this rule is new")
	}
	return nil
}

func (e earned) Apply(c *chest, _ savepoint.Meta) error { c.Gold += e.Gold; return nil }

type tin struct{ Coins int }

type got struct{ Coins int }

func (e got) Apply(c *tin, _ savepoint.Meta) error { c.Coins += e.Coins; return nil }

var (
	v1, v2 = savepoint.V(1, 0, 0), savepoint.V(2, 0, 0)

	tins   = savepoint.Kind[tin]{Name: "purse", Version: v1, Events: savepoint.Events[tin]{"got": got{}}, Unrecorded: true}
	chests = savepoint.Kind[chest]{Name: "purse", Version: v2, Events: savepoint.Events[chest]{"earned": earned{}}, Unrecorded: true,
		Migrations: []savepoint.Migration{
			{From: v1, To: v2, Up: rename("Coins", "Gold"), Down: rename("Gold", "Coins")},
			{From: v1, To: v2, Event: "got", Rename: "earned", Up: rename("Coins", "Gold")},
		}}
)

func rename(from, to string) func(savepoint.Doc) (savepoint.Doc, error) {
	return func(d savepoint.Doc) (savepoint.Doc, error) { return savepoint.Doc{to: d[from]}, nil }
}

// TestExport_OlderVersions moves machines that an older version of their kind has written, and some
// that were migrated in between.
func TestExport_OlderVersions(t *testing.T) {
	t.Parallel()
	first, second := tins, chests
	first.New, second.New = func() tin { return tin{100} }, func() chest { return chest{200} }
	dir := t.TempDir()
	from, to := filepath.Join(dir, "from.db"), filepath.Join(dir, "to.db")
	within(t, from, first, func(s *savepoint.Store[tin]) {
		for n := range 6 {
			_, err := s.Append(t.Context(), string(rune('a'+n%2)), got{n})
			require.NoError(t, err)
		}
	})
	within(t, from, second, func(s *savepoint.Store[chest]) {
		_, err := s.Append(t.Context(), "b", earned{10})
		require.NoError(t, err)
	})
	command := func(stdin string, args ...string) string {
		var out, errs bytes.Buffer
		require.Zero(t, cli.Run(t.Context(), args, strings.NewReader(stdin), &out, &errs, cli.Kind(second)), "%s", &errs)
		require.Empty(t, errs.String())
		return positions.ReplaceAllString(out.String(), "")
	}
	lines := command("", "export", from)
	assert.Equal(t, "8 records of 2 machines imported, 0 already present\n", command(lines, "import", to))
	assert.Equal(t, "0 records of 2 machines imported, 8 already present\n", command(lines, "import", to))
	assert.Equal(t, lines, command("", "export", to))
	within(t, to, second, func(s *savepoint.Store[chest]) {
		for id, want := range map[string][]int{"a": {100, 100, 102, 106}, "b": {100, 101, 104, 109, 109, 119}} {
			for seq, gold := range want {
				st, err := s.At(t.Context(), id, savepoint.AtSeq(uint64(seq)))
				require.NoError(t, err)
				assert.Equal(t, gold, st.Value.Gold, "%s at %d", id, seq)
			}
			rep, err := s.Verify(t.Context(), id)
			require.NoError(t, err)
			assert.Empty(t, rep.Divergences)
		}
	})
}

// within opens a file, calls fn with the store of a kind, and closes the file.
func within[S any](t *testing.T, path string, k savepoint.Kind[S], fn func(*savepoint.Store[S])) {
	t.Helper()
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	s, err := savepoint.Register(db, k)
	require.NoError(t, err)
	fn(s)
	require.NoError(t, db.Close())
}

// TestImport_NextPart imports a log of dice rolls in parts whose lines have no seq. With times, the
// parts are joined correctly, even if they overlap or are imported twice. Without times, no line is
// silently treated as a duplicate.
func TestImport_NextPart(t *testing.T) {
	t.Parallel()
	rolls := func(timed bool, from, to int) string {
		var b strings.Builder
		for n := from; n < to; n++ {
			at := ""
			if timed {
				at = fmt.Sprintf(`"time":%d,`, 1714557600+n)
			}
			fmt.Fprintf(&b, `{"kind":"dice","id":"a",%s"event":"update","data":{"Set":{"roll":%d}}}`+"\n", at, []int{6, 6, 1}[n%3])
		}
		return b.String()
	}
	dir := t.TempDir()
	whole, parts := filepath.Join(dir, "whole.db"), filepath.Join(dir, "parts.db")
	for _, c := range []struct {
		path     string
		from, to int
		wantText string
	}{
		{whole, 0, 9, "9 records of 1 machine imported, 0 already present"}, {parts, 0, 3, "3 records of 1 machine imported, 0 already present"},
		{parts, 3, 5, "2 records of 1 machine imported, 0 already present"}, {parts, 3, 4, "0 records of 1 machine imported, 1 already present"},
		{parts, 1, 7, "2 records of 1 machine imported, 4 already present"}, {parts, 7, 9, "2 records of 1 machine imported, 0 already present"},
		{parts, 0, 9, "0 records of 1 machine imported, 9 already present"},
	} {
		code, out, errs := withPurses(t, rolls(true, c.from, c.to), "import", c.path)
		require.Zero(t, code, errs)
		require.Equal(t, c.wantText+"\n", out, "%d to %d", c.from, c.to)
	}
	assert.Equal(t, recordsOf(t, whole), recordsOf(t, parts))

	path := filepath.Join(dir, "timeless.db")
	for _, c := range []struct {
		from, to, code int
		wantText       string
	}{
		{0, 3, 0, ""}, {3, 5, 3, "line 2: dice/a has 3 records, and the lines up to here look like duplicates of some of them"},
		{2, 5, 3, "if the lines continue its log, add their times, or seq numbers that continue from it"}, {0, 4, 0, "were treated as duplicates of identical existing records"},
	} {
		code, _, errs := withPurses(t, rolls(false, c.from, c.to), "import", path)
		assert.Equal(t, c.code, code, errs)
		assert.Contains(t, errs, c.wantText)
	}
}

// TestImport_Says imports lines with common mistakes, and checks that each message explains what to
// do.
func TestImport_Says(t *testing.T) {
	t.Parallel()
	lines := randomLines(rand.New(rand.NewPCG(7, 1)), 6)
	for n := range lines { // make all lines belong to one machine
		lines[n] = regexp.MustCompile(`"id":".","seq":\d+`).ReplaceAllString(lines[n], fmt.Sprintf(`"id":"a","seq":%d`, n+1))
		lines[n] = regexp.MustCompile(`,"initial":{[^}]*}`).ReplaceAllString(lines[n], "")
	}
	with := func(n int, old, new string) []string {
		changed := append([]string(nil), lines...)
		changed[n] = strings.Replace(changed[n], old, new, 1)
		return changed
	}
	for _, c := range []struct {
		lines    []string
		code     int
		wantText string
	}{
		{append(append([]string(nil), lines[:3]...), lines[2:]...), 0, "6 records of 1 machine imported, 1 already present"},
		{append(append([]string(nil), lines[:3]...), strings.Replace(lines[2], "ann", "bob", 1)), 3, `line 4: conflict: record 3 of purse/a appears twice with different content: the earlier line has actor "ann", not "bob"`},
		{[]string{lines[0], lines[2], lines[1]}, 3, "line 2: record 3 of purse/a follows record 1: the records between them are missing: sort the lines by seq"},
		{with(3, `"paid"`, `"payed"`), 3, `line 4: kind "purse" has no event "payed" (did you mean paid?); its events are paid, rolled`},
		{with(2, `"event"`, `"to":"over","event"`), 3, `record 3 should end in phase "over", but applying it results in ""`},
		{with(2, `"event"`, `"from":"over","event"`), 3, `record 3 starts in phase "over", but the machine is in ""`},
	} {
		code, out, errs := withPurses(t, strings.Join(c.lines, "\n"), "import", filepath.Join(t.TempDir(), "new.db"))
		assert.Equal(t, c.code, code, errs)
		assert.Contains(t, out+errs, c.wantText)
		assert.NotContains(t, errs, "run this command from")
	}
}
