//go:build unix && slow

package cli_test

import (
	"context"
	"os"
	"path/filepath"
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
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/mirror"
)

// runOnShard runs a command on the shard "eu", in a binary with the given options.
func runOnShard(t *testing.T, line string, options ...cli.Option) (status int, output string) {
	var out strings.Builder
	status = cli.Run(t.Context(), append(strings.Fields(line), shardURL, "-shard", "eu"), strings.NewReader(""), &out, &out, options...)
	return status, out.String()
}

func TestShard_ErasureNeedsTheMirrors(t *testing.T) {
	s := newShard(t)
	mirrors := []mirror.Mirror{mirror.Dir(t.TempDir())}
	require.NoError(t, must(savepoint.Open("eu", &savepoint.Options{Engine: s.data.Share().Own(), Mirrors: mirrors})).Close())
	for _, line := range []string{"redact ann 1 -actor -yes", "purge ann -yes"} {
		s.options.Mirrors = nil
		assert.Contains(t, s.run(3, line), "cli.Options")
		s.options.Mirrors = mirrors
		s.run(0, line)
	}
}

func TestShard_ErasureNeedsTheArchive(t *testing.T) {
	s := newShard(t)
	archived := archive.Dir(t.TempDir())
	s.options = savepoint.Options{Archive: archived, KeyStore: keystore.Dir(t.TempDir())}
	s.run(0, "compact ann")

	s.options.Archive = nil
	assert.Contains(t, s.run(3, "query -archived"), "cli.Options")
	assert.Contains(t, s.run(3, "purge ann -yes"), "cli.Options")
	s.options.Archive = archived
	s.run(0, "purge ann -yes")
}

func TestShard_SearchNeedsTheKeyStore(t *testing.T) {
	s := &testShard{t: t, data: memory.New(), kind: scores}
	erasable := scores
	erasable.Erasable = true
	keys := keystore.Dir(t.TempDir())
	db := must(savepoint.Open("eu", &savepoint.Options{Engine: s.data.Share().Own(), KeyStore: keys}))
	defer db.Close()
	must(must(savepoint.Register(db, erasable)).Append(t.Context(), "ann", won{1}, savepoint.By("annabel")))

	status, out := runOnShard(t, "query -actor annabel", cli.Kind(erasable), cli.OnShards(s.open))
	assert.Equal(t, 3, status)
	assert.Contains(t, out, "-key-store")
	_, out = runOnShard(t, "query -actor annabel", cli.Kind(erasable), cli.OnShards(s.open), cli.Options(&savepoint.Options{KeyStore: keys}))
	assert.Contains(t, out, "annabel")
}

func TestShard_ImportStoresNoPartOfAnExport(t *testing.T) {
	s := newShard(t)
	firstLine, _, _ := strings.Cut(s.run(0, "export"), "\n")
	path := filepath.Join(t.TempDir(), "truncated.jsonl")
	require.NoError(t, os.WriteFile(path, []byte(firstLine+"\n"), 0o600))
	s.run(0, "purge ann -yes")

	assert.Contains(t, s.runWith(3, "import", shardURL, "-shard", "eu", path), "-partial")
	s.run(3, "show ann")
	s.runWith(0, "import", shardURL, "-shard", "eu", path, "-partial")
	s.run(0, "show ann")
}

// staleList is a shard that lists the machines of an earlier moment.
type staleList struct {
	transfer.Target
	earlier engine.Engine
}

func (s staleList) Scan(ctx context.Context, prefix, after string, limit int, fn func(string, engine.Head) error) error {
	return s.earlier.Scan(ctx, prefix, after, limit, fn)
}

func TestShard_AGameIsPurgedAfterItWasListed(t *testing.T) {
	s, earlier := newShard(t), newShard(t)
	s.run(0, "fork ann bob")
	earlier.run(0, "fork ann bob")
	s.run(0, "purge ann -yes")
	open := func(context.Context, string, string, bool) (transfer.Target, error) {
		return staleList{s.data.Share(), earlier.data}, nil
	}
	for command, want := range map[string]string{"export": `"bob"`, "verify": "verified 1 machine,"} {
		status, out := runOnShard(t, command, cli.Kind(scores), cli.OnShards(open))
		assert.Zero(t, status, out)
		assert.Contains(t, out, want)
	}
}

func TestShard_SharedServersDoNotHearOfARepairOfKeep(t *testing.T) {
	s := newShard(t)
	s.shared, s.options.Shared = true, true
	db := must(savepoint.Open("eu", &savepoint.Options{Engine: s.data.Share(), Shared: true}))
	defer db.Close()
	must(savepoint.Register(db, scores))
	games, game := must(keep.Register(db, keep.Kind[score]{Name: "kept"})), &score{}
	for game.Points = range 2 {
		must(games.Save(t.Context(), "kim", game))
	}

	assert.Contains(t, s.run(0, "recover kim -to 1 -yes"), "Reload")
	assert.NotContains(t, s.run(0, "set ann Points=2 -yes"), "Reload")
}

func TestShard_MalformedURLs(t *testing.T) {
	s := newShard(t)
	s.runWith(2, "ls", "kim:"+shardPassword+"@db/games")
	assert.NotContains(t, s.runWith(2, "ls", "mem://kim:a b@db/games"), "xxxxx", "the advice must stay readable")
}

func TestShard_ANewFileMayLookLikeASetting(t *testing.T) {
	t.Chdir(t.TempDir())
	require.NoError(t, os.WriteFile("moves.jsonl", []byte(newShard(t).run(0, "export")), 0o600))
	var out strings.Builder
	assert.Zero(t, cli.Run(t.Context(), []string{"import", "user=7.db", "moves.jsonl"}, nil, &out, &out, cli.Kind(scores)), &out)
}
