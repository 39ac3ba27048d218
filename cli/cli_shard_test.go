//go:build unix && slow

package cli_test

import (
	"context"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/engine/transfer"
)

const (
	shardPassword = "opensesame"
	shardURL      = "mem://kim:" + shardPassword + "@one:1,two:2/games?sslmode=require&password=" + shardPassword
)

// A testShard is a shard named "eu" in memory, in which ann has 7 points after two records.
type testShard struct {
	t       *testing.T
	data    *memory.Engine
	owned   bool
	shared  bool
	leases  int // that commands have taken
	options savepoint.Options
	kind    savepoint.Kind[score] // of the commands
}

func newShard(t *testing.T) *testShard {
	s := &testShard{t: t, data: memory.New(), kind: scores}
	games := s.serve(false)
	for _, points := range []int{3, 4} {
		_, err := games.Append(t.Context(), "ann", won{points}, savepoint.By("annabel"))
		require.NoError(t, err)
	}
	s.stop(games)
	return s
}

func (s *testShard) serve(admin bool) *savepoint.Store[score] {
	o := &savepoint.Options{Engine: s.data.Share().Own(), Admin: admin, Logger: slog.New(slog.DiscardHandler)}
	db, err := savepoint.Open("eu", o)
	require.NoError(s.t, err)
	s.t.Cleanup(func() { db.Close() })
	games, err := savepoint.Register(db, scores)
	require.NoError(s.t, err)
	s.owned = true
	return games
}

func (s *testShard) stop(games *savepoint.Store[score]) {
	require.NoError(s.t, games.DB().Close())
	s.owned = false
}

func (s *testShard) open(_ context.Context, url, name string, write bool) (transfer.Target, error) {
	switch {
	case url != shardURL || name != "eu":
		return nil, fmt.Errorf("open %s: %w", url, fs.ErrNotExist)
	case !write || s.shared:
		return s.data.Share(), nil
	case s.owned:
		return nil, engine.ErrLocked
	}
	s.leases++
	return s.data.Share().Own(), nil
}

// run runs a command on the shard, and checks its status and that it prints no password.
func (s *testShard) run(status int, line string) string {
	s.t.Helper()
	command, rest, _ := strings.Cut(line, " ")
	return s.runWith(status, append([]string{command, shardURL, "-shard", "eu"}, strings.Fields(rest)...)...)
}

func (s *testShard) runWith(status int, args ...string) string {
	s.t.Helper()
	var out strings.Builder
	got := cli.Run(s.t.Context(), args, strings.NewReader(""), &out, &out, cli.Kind(s.kind), cli.OnShards(s.open), cli.Options(&s.options))
	assert.Equal(s.t, status, got, "%v: %s", args, &out)
	assert.NotContains(s.t, out.String(), shardPassword)
	return out.String()
}

func annsPoints(t *testing.T, games *savepoint.Store[score]) int {
	st, err := games.Load(t.Context(), "ann")
	require.NoError(t, err)
	return st.Value.Points
}

func TestShard_ReadsWhileOwned(t *testing.T) {
	s := newShard(t)
	s.serve(false)
	for line, want := range map[string]string{
		"info":                 "eu at mem://kim@one:1,two:2/games?sslmode=require\n",
		"info -json":           `"machines": 1`,
		"ls":                   "score",
		"show ann -diff 1":     "3 → 7",
		"log ann":              "annabel",
		"query -actor annabel": "ann",
		"tail":                 "ann",
		"stats":                "won",
		"export":               "annabel",
		"verify":               "verified 1 machine",
		"rehearse":             "rehearsed 1 unfinished machine",
		"expiry -days 1":       "0 machines",
		"rollback -dry-run":    "no owner with an admin socket on this host",
	} {
		assert.Contains(t, s.run(0, line), want)
	}
}

// wonDouble is won with a changed rule.
type wonDouble won

func (w wonDouble) Apply(s *score, _ savepoint.Meta) error { s.Points += 2 * w.Points; return nil }

func TestShard_RehearsalOfUnstoredMovesNeedsTheOwner(t *testing.T) {
	s := newShard(t)
	_, err := s.serve(false).Append(t.Context(), "ann", won{1})
	require.NoError(t, err)
	s.options.Shared = true // as the engine implies if it follows a PostgreSQL shard
	s.kind.Events = savepoint.Events[score]{"won": wonDouble{}}
	const advice = "only the shard's owner knows"
	assert.NotContains(t, s.run(1, "rehearse"), advice, "an undeclared change")
	s.kind.Version = savepoint.V(1, 1, 0)
	assert.Contains(t, s.run(1, "rehearse"), advice)
}

func TestShard_Changes(t *testing.T) {
	for _, through := range []string{"lease", "socket"} {
		t.Run(through, func(t *testing.T) {
			s := newShard(t)
			games := s.serve(true)
			require.Equal(t, 7, annsPoints(t, games))
			if through == "lease" {
				s.stop(games)
			}
			out := s.run(0, "set ann Points=50 -yes")
			assert.Contains(t, out, "mem://kim@one:1,two:2/games?sslmode=require")
			assert.Contains(t, out, "-shard eu")
			s.run(0, "fork ann bob")
			assert.Contains(t, s.run(0, "show bob"), "50")
			s.run(0, "purge bob -yes")
			s.run(3, "show bob")
			s.run(0, "recover ann -to 1 -yes")
			s.run(0, "redact ann 1 2 -actor -yes")
			assert.NotContains(t, s.run(0, "export"), "annabel")
			assert.Contains(t, s.run(0, "rehearse -json"), map[string]string{"lease": `"shard"`, "socket": `"server"`}[through])
			s.run(0, "rollback -yes")
			s.run(0, "migrate -yes")

			assert.Equal(t, through == "lease", s.leases > 0)
			if through == "lease" {
				games = s.serve(false)
			}
			assert.Equal(t, 3, annsPoints(t, games))
		})
	}
}

func TestShard_OwnerOutOfReach(t *testing.T) {
	s := newShard(t)
	s.stop(s.serve(true))
	games := s.serve(false)
	for _, line := range []string{"set ann Points=1 -yes", "purge ann -yes", "rollback -yes"} {
		out := s.run(3, line)
		assert.Contains(t, out, "nothing was changed")
		assert.Contains(t, out, "on the owner's host")
	}
	assert.Equal(t, 7, annsPoints(t, games))
}

// A restored dump names the socket of the original's owner.
func TestShard_ACopyDoesNotReachTheOriginalsOwner(t *testing.T) {
	original := newShard(t)
	games := original.serve(true)
	restored := newShard(t)
	note, err := original.data.Note(t.Context(), "admin")
	require.NoError(t, err)
	require.NotEmpty(t, note)
	require.NoError(t, restored.data.SetNote(t.Context(), "admin", note))

	restored.run(0, "set ann Points=1 -yes")
	assert.Equal(t, 7, annsPoints(t, games))
	assert.Equal(t, 1, annsPoints(t, restored.serve(false)))
}

func TestShard_CloseRemovesTheSocket(t *testing.T) {
	tmp := t.TempDir()
	t.Setenv("TMPDIR", tmp)
	s := newShard(t)
	games := s.serve(true)
	s.run(0, "set ann Points=1 -yes")
	s.stop(games)
	left, err := os.ReadDir(tmp)
	require.NoError(t, err)
	assert.Empty(t, left)
}

func TestShard_Shared(t *testing.T) {
	s := newShard(t)
	s.shared, s.options.Shared = true, true
	s.run(0, "set ann Points=41 -yes")
	assert.Contains(t, s.run(0, "show ann"), "41")
	assert.Contains(t, s.run(3, "rollback -yes"), "Rolling deploys")
}

func TestShard_CompactNeedsAnArchive(t *testing.T) {
	s := newShard(t)
	assert.Contains(t, s.run(3, "compact ann"), "no default archive")
	s.options.Archive = archive.Dir(t.TempDir())
	assert.Contains(t, s.run(0, "compact ann"), "2 records moved")
	assert.Contains(t, s.run(0, "compact ann -undo"), "2 records moved")
	assert.Contains(t, s.run(2, "purge ann"), "has no mirrors")
}

func TestShard_OnlyUndoOfCompactWantsTheOwner(t *testing.T) {
	s := newShard(t)
	s.options.Archive = archive.Dir(t.TempDir())
	s.serve(false)
	assert.NotContains(t, s.run(3, "compact ann"), "ADMIN_SOCKET")
	assert.Contains(t, s.run(3, "compact ann -undo"), "ADMIN_SOCKET")
}

func TestShard_Slips(t *testing.T) {
	s := newShard(t)
	for _, line := range []string{"check", "scrub", "vacuum", "adopt", "backup copy.db", "salvage new.db", "restore"} {
		assert.Contains(t, s.run(2, line), "needs a file")
	}
	assert.Contains(t, s.runWith(2, "keys", "ls", shardURL), "needs a file")
	assert.Contains(t, s.runWith(3, "set", shardURL, "ann", "Points=1", "-yes"), "-shard")
	assert.Contains(t, s.runWith(2, "ls", "games.db", "-shard", "eu"), "requires the URL")
	assert.Contains(t, s.runWith(2, "ls", "host=db password="+shardPassword), "list of settings")
	for _, odd := range []string{"/", "@", "?", "#", " ", "%"} {
		url := "mem://kim:12" + odd + shardPassword + "@db/games"
		assert.Contains(t, s.runWith(2, "ls", url), "percent-encode")
	}
	assert.Zero(t, s.leases)

	for _, args := range [][]string{{"ls", shardURL}, {"ls", shardURL, "-shard", "eu"}} {
		status, _, stderr := run(t, args...)
		assert.Equal(t, 2, status)
		assert.Contains(t, stderr, "cli.OnShards")
	}
}
