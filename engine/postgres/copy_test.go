package postgres_test

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/postgres"
)

// gameVariable makes the test binary run as a game server. Its value is the path of the file.
const gameVariable = "POSTGRES_TEST_GAME"

const gameMachines = 20

// serveGame appends to machines until its standard input is closed. Then it prints how many records
// each machine has.
func serveGame(path string) {
	db, err := savepoint.Open(path, &savepoint.Options{Admin: true})
	if err != nil {
		log.Fatal(err)
	}
	s, err := savepoint.Register(db, savepoint.Kind[tally]{Name: "tally", Events: savepoint.Events[tally]{"added": added{}}, Unrecorded: true})
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	records := make([]int, gameMachines)
	var first, all sync.WaitGroup
	first.Add(gameMachines)
	for m := range records {
		all.Go(func() {
			for ctx.Err() == nil {
				if _, err := s.Append(context.Background(), fmt.Sprint("m", m), added{fmt.Sprint(records[m])}); err != nil {
					log.Fatal(err)
				}
				if records[m]++; records[m] == 1 {
					first.Done()
				}
				time.Sleep(time.Millisecond) // players pause between moves
			}
		})
	}
	first.Wait()
	fmt.Println("playing")
	_, _ = io.Copy(io.Discard, os.Stdin)
	stop()
	all.Wait()
	if err := db.Close(); err != nil {
		log.Fatal(err)
	}
	_ = json.NewEncoder(os.Stdout).Encode(records)
}

// TestCommand copies the file of a server that keeps writing, kills the command in the middle of a
// second copy, and copies the rest after the server has exited.
func TestCommand(t *testing.T) {
	admin, shard, file := administrator(t), newShard(), filepath.Join(t.TempDir(), "game.db")
	command := filepath.Join(t.TempDir(), "savepoint-copy")
	built, err := exec.Command("go", "build", "-o", command, "./cmd/savepoint-copy").CombinedOutput()
	require.NoError(t, err, "%s", built)

	game := exec.Command(os.Args[0])
	game.Env, game.Stderr = append(os.Environ(), gameVariable+"="+file), os.Stderr
	end, err := game.StdinPipe()
	require.NoError(t, err)
	pipe, err := game.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, game.Start())
	t.Cleanup(func() { _ = game.Process.Kill() })
	said := bufio.NewReader(pipe)
	line, err := said.ReadString('\n')
	require.NoError(t, err)
	require.Equal(t, "playing\n", line)

	url := server(t).url("")
	copies := func(from, to string, says ...string) {
		t.Helper()
		out, err := exec.Command(command, from, to, "-shard", shard).CombinedOutput()
		require.NoError(t, err, "%s", out)
		for _, what := range append(says, "both sides have the digest") {
			require.Contains(t, string(out), what)
		}
	}
	all := fmt.Sprintf("copied %d of %[1]d machines", gameMachines)
	copies(file, url, "a server has the file open", all)

	// The lock blocks the second copy after it has prepared the machines, but before it has stored
	// their records.
	hold, err := administrator(t).Begin(t.Context())
	require.NoError(t, err)
	_, err = hold.Exec(t.Context(), fmt.Sprintf("LOCK TABLE %q.events IN EXCLUSIVE MODE", shard))
	require.NoError(t, err)
	killed := exec.Command(command, file, url, "-shard", shard)
	require.NoError(t, killed.Start())
	const waiting = `FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND wait_event = 'relation' AND application_name LIKE 'savepoint %'`
	require.Eventually(t, func() bool {
		var n int
		return admin.QueryRow(t.Context(), "SELECT count(*) "+waiting).Scan(&n) == nil && n > 0
	}, time.Minute, 5*time.Millisecond)
	require.NoError(t, killed.Process.Kill())
	require.Error(t, killed.Wait())
	for _, sql := range []string{"SELECT pg_terminate_backend(pid) " + waiting, fmt.Sprintf("UPDATE %q.state SET owner = NULL", shard)} { // as if its lease had expired
		_, err = admin.Exec(t.Context(), sql)
		require.NoError(t, err)
	}
	require.NoError(t, hold.Commit(t.Context()))

	require.NoError(t, end.Close())
	var records []int
	require.NoError(t, json.NewDecoder(said).Decode(&records))
	require.NoError(t, game.Wait())
	copies(file, url, all)
	copies(file, url, "copied 0 of")
	left, err := filepath.Glob(file + "*")
	require.NoError(t, err)
	require.Equal(t, []string{file}, left)
	copies(url, filepath.Join(t.TempDir(), "back.db"), all)

	_, s := tallies(t, open(t, postgres.Options{Shard: shard}), savepoint.Options{})
	for m, n := range records {
		r, err := s.Verify(t.Context(), fmt.Sprint("m", m))
		require.NoError(t, err)
		require.EqualValues(t, n, r.Head)
	}
}
