package main

import (
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// command runs the cluster binary, and returns its output.
func command(t *testing.T, args ...string) string {
	t.Helper()
	cmd := exec.Command(os.Args[0], args...)
	cmd.Env = append(os.Environ(), childEnv+"=1")
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%v: %s", args, out)
	return strings.TrimSpace(string(out))
}

// TestCluster_Operate repairs a game through its owner, and erases it after that has been killed.
func TestCluster_Operate(t *testing.T) {
	url := database(t)
	db, err := pgxpool.New(t.Context(), url)
	require.NoError(t, err)
	t.Cleanup(db.Close)
	front := httptest.NewServer(gateway(db))
	defer front.Close()
	server := start(t, url)
	awaitOwners(t, db, 1)
	crowd := enter(t, strings.TrimPrefix(front.URL, "http://"), 1)
	crowd.awaitMoves(t, 2)
	crowd.leave()

	const id = "player-1-1"
	shard := command(t, "shard", id)
	onShard := func(name string, args ...string) string {
		return command(t, append([]string{name, url, "-shard", shard}, args...)...)
	}
	onShard("recover", id, "-to", "2", "-yes") // Two bots have yet to join.
	crowd = enter(t, strings.TrimPrefix(front.URL, "http://"), 1)
	crowd.awaitMoves(t, 2)
	crowd.leave()
	onShard("set", id, "Players[1].Name=Robin", "-yes")
	assert.Contains(t, onShard("show", id), "Robin")
	assert.Contains(t, onShard("verify"), "0 machines with differences")
	assert.Contains(t, onShard("rehearse", "-json"), `"source": "server"`)

	require.NoError(t, server.Process.Kill())
	require.Error(t, server.Wait())
	assert.Contains(t, onShard("export"), id)
	onShard("purge", id, "-yes")
	assert.NotContains(t, onShard("export"), id)
}

func TestCluster_HelpHidesThePassword(t *testing.T) {
	t.Setenv("DATABASE_URL", "postgres://game:opensesame@db.example/games")
	assert.NotContains(t, command(t, "server", "-help"), "opensesame")
}
