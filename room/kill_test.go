package room_test

import (
	"bufio"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/room"
)

func openRaces(t *testing.T, path string) (*savepoint.Store[race], *savepoint.Store[Account]) {
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	races, err := savepoint.Register(db, raceKind)
	require.NoError(t, err)
	accounts, err := savepoint.Register(db, accountKind)
	require.NoError(t, err)
	return races, accounts
}

// raceForever starts one race after another on eight tracks, and prints the ID of each that is paid.
func raceForever(t *testing.T, path string) {
	ctx := context.Background()
	races, accounts := openRaces(t, path)
	game := raceGame(accounts)
	game.Rate = 1000
	rooms, err := room.Run(ctx, races, game)
	require.NoError(t, err)
	for track := range 8 {
		go func() {
			for n := 0; ; n++ {
				id := fmt.Sprint(os.Getpid(), "-", track, "-", n)
				err := rooms.Start(ctx, id, begun{3 + 5*track})
				if err != nil {
					panic(err)
				}
				for _, err = range rooms.Frames(ctx, id, "") {
				}
				fmt.Println(id, err)
			}
		}()
	}
	select {}
}

func TestKill_PaysEachMatchOnce(t *testing.T) {
	if path := os.Getenv("RACES_FILE"); path != "" {
		raceForever(t, path)
	}
	path := filepath.Join(t.TempDir(), "races.db")
	races, accounts := openRaces(t, path)
	_, err := accounts.Append(t.Context(), "ann", SignedUp{})
	require.NoError(t, err)
	require.NoError(t, races.DB().Close())

	// check returns the IDs of the races that are not paid.
	check := func(announced []string) (unpaid []string) {
		paid := map[string]bool{}
		for head, err := range races.List(t.Context(), savepoint.ListOptions{}) {
			require.NoError(t, err)
			if head.Phase == "closed" {
				paid[head.ID] = true
			} else {
				unpaid = append(unpaid, head.ID)
			}
		}
		for _, id := range announced {
			assert.True(t, paid[id], id)
		}
		ann, err := accounts.Load(t.Context(), "ann")
		require.NoError(t, err)
		assert.Equal(t, len(paid), ann.Value.Gold)
		return unpaid
	}

	random := rand.New(rand.NewPCG(1, 2))
	var announced []string
	for range 6 {
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), "RACES_FILE="+path)
		out, err := child.StdoutPipe()
		require.NoError(t, err)
		require.NoError(t, child.Start())
		left := 1 + random.IntN(20)
		for lines := bufio.NewScanner(out); lines.Scan(); {
			id, ok := strings.CutSuffix(lines.Text(), " <nil>")
			require.True(t, ok, id)
			announced = append(announced, id)
			if left--; left == 0 {
				require.NoError(t, child.Process.Kill())
			}
		}
		require.Error(t, child.Wait())
	}

	races, accounts = openRaces(t, path)
	defer races.DB().Close()
	unpaid := check(announced)
	game := raceGame(accounts)
	game.Rate = 1000
	rooms, err := room.Run(t.Context(), races, game)
	require.NoError(t, err)
	for _, id := range unpaid {
		for _, err := range rooms.Frames(t.Context(), id, "") {
			require.NoError(t, err)
		}
	}
	assert.Empty(t, check(unpaid))
}
