//go:build slow

package cli_test

import (
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/admin"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// TestSlips runs the commands that write with swapped arguments, twice, and on the file of a
// running server. The last command of each case either fails without changing any file, or leaves
// the games with the listed points.
func TestSlips(t *testing.T) {
	const (
		copied   = "backup a.db b.db"
		restore  = "restore b.db -from backup"
		salvage  = "salvage a.db b.db"
		imported = "import b.db a.jsonl"
		fork     = "fork a.db ann bob"
		compact  = "compact a.db ann"
		rotate   = "keys rotate a.db -keys a.keys -yes"
		rollBack = "recover a.db ann -to 1 -yes"
	)
	type steps = []string
	type points = map[string]int // by the arguments of show
	cases := []struct {
		steps  steps
		fails  string // part of the error; "" for success
		points points
	}{
		{steps{"backup b.db a.db"}, "does not exist", nil},
		{steps{"backup a.db a.db"}, "itself", nil},
		{steps{copied, "play a.db", "backup b.db a.db"}, "not a backup", nil},
		{steps{copied, "serve a.db", "backup b.db a.db"}, "is open", nil},
		{steps{copied, "serve b.db", "backup b.db a.db"}, "not a backup", nil},
		{steps{copied, "play b.db", copied}, "not a backup", nil},
		{steps{copied, "serve a.db", "serve b.db", copied}, "is open", nil},
		{steps{copied, "play a.db", copied}, "", points{"b.db ann": 3}},
		{steps{copied, "play a.db", "backup a.db c.db", "backup b.db c.db"}, "", points{"c.db.kept ann": 3}},

		{steps{"restore backup -from a.db"}, "exists", nil},
		{steps{restore, restore}, "exists", nil},
		{steps{restore, "play b.db", restore}, "exists", nil},
		{steps{"serve b.db", restore}, "exists", nil},
		{steps{"backups prune backup -from a.db -yes"}, "a.db", nil},
		{steps{"backups prune a.db -from backup -keep 1 -days 0 -yes", "backups prune a.db -from backup -keep 1 -days 0 -yes", restore}, "", points{"b.db ann": 2}},

		{steps{"salvage b.db a.db"}, "exists", nil},
		{steps{salvage, "play b.db", salvage}, "exists", nil},
		{steps{"serve b.db", salvage}, "exists", nil},

		{steps{"export a.jsonl a.db"}, "a.jsonl", nil},
		{steps{"import a.jsonl a.db"}, "not text", nil},
		{steps{imported, imported}, "", points{"b.db ann": 2}},
		{steps{imported, "play b.db", imported}, "", points{"b.db ann": 3}},
		{steps{imported, "play b.db", "compact b.db ann", imported}, "", points{"b.db ann": 3}},
		{steps{"serve b.db", imported}, "pid", nil},

		{steps{"fork a.db bob ann"}, "bob", nil},
		{steps{fork, "play a.db", "fork a.db bob ann"}, "exists", nil},
		{steps{fork, "play a.db", fork}, "exists", nil},
		{steps{fork, "serve a.db", fork}, "exists", nil},

		{steps{compact, compact, "play a.db", compact, compact + " -undo", compact + " -undo"}, "", points{"a.db ann -at 1": 1, "a.db ann": 3}},
		{steps{"serve a.db", compact}, "running server", nil},
		{steps{"vacuum a.db", "play a.db", "vacuum a.db"}, "", points{"a.db ann": 3}},
		{steps{"serve a.db", "vacuum a.db"}, "", nil},
		{steps{copied, "adopt b.db -yes", "play b.db", "adopt b.db -yes"}, "", points{"b.db ann": 3}},
		{steps{"serve a.db", "adopt a.db -yes"}, "pid", nil},
		{steps{rollBack, "play a.db", rollBack}, "", points{"a.db ann": 1, "a.db ann -at 4": 2}},
		{steps{"serve a.db", rollBack, rollBack}, "", points{"a.db ann": 1}},
		{steps{"serve a.db", "migrate a.db -yes", "migrate a.db -yes"}, "", points{"a.db ann": 2}},
		{steps{"redact a.db ann 1 -actor -yes", "play a.db", "redact a.db ann 1 -actor -yes"}, "", points{"a.db ann": 3}},
		{steps{"serve a.db", "redact a.db ann 1 -actor -yes"}, "", points{"a.db ann": 2}},
		{steps{fork, "purge a.db ann -yes", "purge a.db ann -yes"}, "ann", nil},
		{steps{"fork a.db ann anna", "purge a.db ann -yes", "purge a.db ann -yes"}, "ann", nil},
		{steps{"serve a.db", fork, "purge a.db ann -yes"}, "", points{"a.db bob": 2}},

		{steps{rotate, "keys rotate a.keys -keys a.db -yes"}, "a.db", nil},
		{steps{rotate, "keys rotate a.db -keys b.keys -yes"}, "key", nil},
		{steps{rotate, copied + " -keys a.keys", rotate}, "", points{"a.db ann -keys a.keys": 2, "b.db ann -keys a.keys": 2}},
		{steps{"serve a.db", rotate}, "running server", nil},
		{steps{"learn rules.json -rules a.db -yes"}, "not overwriting", nil},

		{steps{"serve a.db", "Client.Extract a.db"}, "exists", nil},
		{steps{"serve a.db", "Client.Extract b.db", "Client.Extract b.db"}, "exists", nil},
		{steps{"backup.Restore b.db", "play b.db", "backup.Restore b.db"}, "exists", nil},
	}

	start := t.TempDir()
	t.Chdir(start)
	require.NoError(t, os.Mkdir("backup", 0o700))
	require.NoError(t, slipStep(t, "play a.db"))
	db, s := openScores(t, "a.db", savepoint.Options{Backup: backup.Options{Directory: "backup"}})
	must(s.Append(t.Context(), "ann", won{1}))
	require.NoError(t, db.Close())
	require.NoError(t, os.WriteFile("a.jsonl", []byte(good(t, "export", "a.db")), 0o600))

	for n, c := range cases {
		t.Run(strings.Join(c.steps, ","), func(t *testing.T) {
			long.Sample(t, n%6 == 2)
			t.Chdir(t.TempDir())
			require.NoError(t, os.CopyFS(".", os.DirFS(start)))
			last := len(c.steps) - 1
			for _, step := range c.steps[:last] {
				require.NoError(t, slipStep(t, step), step)
			}
			before := fileContents(t)
			err := slipStep(t, c.steps[last])
			if c.fails != "" {
				require.ErrorContains(t, err, c.fails)
				require.Equal(t, before, fileContents(t))
				return
			}
			require.NoError(t, err)
			for game, want := range c.points {
				_, out, errs := runProgram(t, "show -json "+game, cli.Kind(scores))
				assert.Contains(t, out, fmt.Sprintf(`"state":{"Points":%d}`, want), errs)
			}
		})
	}
}

func openScores(t *testing.T, path string, o savepoint.Options) (*savepoint.DB, *savepoint.Store[score]) {
	o.Logger, o.Journal = slog.New(slog.DiscardHandler), -1
	db := must(savepoint.Open(path, &o))
	t.Cleanup(func() { _ = db.Close() })
	return db, must(savepoint.Register(db, scores))
}

// slipStep runs a command line, or one of the steps that no command performs.
func slipStep(t *testing.T, line string) (err error) {
	switch verb, path, _ := strings.Cut(line, " "); verb {
	case "play":
		db, s := openScores(t, path, savepoint.Options{})
		must(s.Append(t.Context(), "ann", won{1}, savepoint.By("ann")))
		err = db.Close()
	case "serve":
		long.SkipOnWindows(t, "the admin socket")
		openScores(t, path, savepoint.Options{Admin: true})
	case "Client.Extract":
		c := must(admin.Dial(t.Context(), "a.db"))
		defer c.Close()
		err = c.Extract(t.Context(), path)
	case "backup.Restore":
		_, err = backup.Restore(t.Context(), backup.Dir("backup/a.db"), path, backup.Moment{})
	default:
		if verb == "vacuum" {
			long.SkipOnWindows(t, "vacuums")
		}
		if code, _, errs := runProgram(t, line, cli.Kind(scores), cli.Options(&savepoint.Options{Journal: -1, LockTimeout: 1})); code != 0 {
			err = fmt.Errorf("status %d: %s", code, errs)
		}
	}
	return err
}

// fileContents returns a checksum of each file below the working directory. A server can write to
// its file at any time, so for such a file it returns the export.
func fileContents(t *testing.T) map[string]any {
	files := map[string]any{}
	require.NoError(t, filepath.WalkDir(".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		if _, err := os.Lstat(admin.SocketOf(path)); err == nil {
			files[path] = exportOf(t, path)
		} else {
			files[path] = crc32.ChecksumIEEE(must(os.ReadFile(path)))
		}
		return nil
	}))
	return files
}

// TestSlips_ImportTwice imports the parts of another program's log, changes the game, and imports
// each part again. That may be rejected, but must not silently store a line twice.
func TestSlips_ImportTwice(t *testing.T) {
	t.Parallel()
	logs := []struct {
		name, mapping string
		parts         []string // each with the values of column n
	}{
		{"counted", ``, []string{"1 2 3"}},
		{"seq", `"seq":"{n}",`, []string{"1 2", "3 4"}},
		{"seq from 2", `"seq":"{n}",`, []string{"2 3 4 5"}},
		{"seq from 3", `"seq":"{n}",`, []string{"3 4"}},
		{"seq with gaps", `"seq":"{n}",`, []string{"2 5 9"}},
		{"seq from 2 and time", `"seq":"{n}","time":"2020-01-0{n}",`, []string{"2 3 4 5"}},
		{"seq from 3 and time", `"seq":"{n}","time":"2020-01-0{n}",`, []string{"3 4"}},
		{"time", `"time":"2020-01-0{n}",`, []string{"1 2", "3 4", "5"}},
		{"parts that share a time", `"time":"2020-01-0{n}",`, []string{"1 2", "2 2 3"}},
		{"one line", `"time":"2020-01-0{n}",`, []string{"1"}},
		{"same time", `"time":"2020-01-0{n}",`, []string{"1 1 1"}},
		{"future", `"time":"2200-01-0{n}",`, []string{"1 2 3"}},
		{"clock set back", `"time":"2020-01-0{n}","time_tolerance":"99h",`, []string{"2 3 1"}},
	}
	for _, log := range logs {
		for _, between := range []string{"nothing", "play", "compact", "play and compact", "redact", "snapshots", "snapshots and play"} {
			t.Run(log.name+"/"+between, func(t *testing.T) {
				long.Sample(t, between == "snapshots" || (between == "play" && log.name == "future"))
				t.Parallel()
				dir := t.TempDir()
				path, mapping := filepath.Join(dir, "a.db"), filepath.Join(dir, "map.json")
				require.NoError(t, os.WriteFile(mapping, fmt.Appendf(nil,
					`{"kind":%q,"id":"ann","actor":"ann",%s"events":[{"event":"won","data":{"Points":"{points}"}}]}`, scores.Name, log.mapping), 0o600))
				o := savepoint.Options{Journal: -1}
				if strings.Contains(between, "snapshots") {
					o.Strategy = savepoint.SnapshotOnly
				}
				command := func(stdin string, args ...string) (int, string) {
					var out strings.Builder
					code := cli.Run(t.Context(), args, strings.NewReader(stdin), &out, &out, cli.Kind(scores), cli.Options(&o))
					return code, out.String()
				}
				succeeds := func(stdin string, args ...string) string {
					code, out := command(stdin, args...)
					require.Zero(t, code, out)
					return out
				}
				var parts []string
				total := 0
				for _, part := range log.parts {
					text := "n,points\n"
					for n := range strings.FieldsSeq(part) {
						text += fmt.Sprintf("%s,%d\n", n, total+1)
						total += total + 1
					}
					parts = append(parts, text)
					succeeds(text, "import", path, "-map", mapping)
				}
				if strings.Contains(between, "play") {
					db, s := openScores(t, path, o)
					must(s.Append(t.Context(), "ann", won{1000}))
					total += 1000
					require.NoError(t, db.Close())
				}
				if strings.Contains(between, "compact") {
					succeeds("", "compact", path, "ann")
				}
				if between == "redact" {
					succeeds("", "redact", path, "ann", "1", "-actor", "-yes")
				}
				for _, text := range parts {
					code, out := command(text, "import", path, "-map", mapping)
					if between != "nothing" && between != "play" && strings.Contains(out, "stored twice") {
						// Without the records, nothing tells this from the next part of a log.
						require.NotContains(t, []string{"counted", "seq"}, log.name)
						return
					}
					require.Contains(t, succeeds("", "show", path, "ann", "-json"), fmt.Sprintf(`"state":{"Points":%d}`, total), "status %d: %s", code, out)
					if between == "nothing" {
						require.Zero(t, code, out)
					}
				}
			})
		}
	}
}

// TestSlips_ImportGrownPart imports the second part of a log again after it has grown, when its
// records are archived. The new line must not be skipped as if it were present.
func TestSlips_ImportGrownPart(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "a.db")
	var lines []string
	for n := range 5 {
		lines = append(lines, fmt.Sprintf(`{"id":"a","time":%d,"event":"update"}`+"\n", 1714557600+n))
	}
	printed(t, join(lines[:4]), "import", path)
	good(t, "compact", path, "a")
	code, _, errs := withPurses(t, join(lines[2:]), "import", path)
	require.Equal(t, 3, code)
	require.Contains(t, errs, "compact -undo")
	good(t, "compact", path, "a", "-undo")
	out, _ := printed(t, join(lines[2:]), "import", path)
	assert.Equal(t, "1 record of 1 machine imported, 2 already present\n", out)
}
