package main

import (
	"bufio"
	"encoding/json"
	"flag"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
)

const serve = "TRICKS_SERVE"

func TestMain(m *testing.M) {
	if args := os.Getenv(serve); args != "" {
		os.Args = []string{"tricks", "-turn", os.Getenv("TRICKS_TURN"), "-db", args, "-http", os.Getenv("TRICKS_ADDR")}
		flag.CommandLine = flag.NewFlagSet("tricks", flag.ExitOnError)
		main()
		return
	}
	os.Exit(long.Run(m))
}

// TestGame_Killed has one player play a card and then lets every turn time out. It kills the server
// 5 times during the game, and checks what each player was shown.
func TestGame_Killed(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "tricks.db")
	var addr string
	var server *exec.Cmd
	start := func(turn string) { addr, server = startWithTurn(t, path, turn) }
	kill := func() { _ = server.Process.Kill(); _ = server.Wait() }
	start("1h") // until all have looked at their cards
	post := func(path string) {
		r, err := http.Post("http://"+addr+path, "", nil)
		require.NoError(t, err)
		b, _ := io.ReadAll(r.Body)
		_ = r.Body.Close()
		require.Equal(t, http.StatusOK, r.StatusCode, "%s", b)
	}
	players := []string{"ann", "bob", "cat", "dan"}
	for _, p := range players {
		post("/g1/join?as=" + p)
	}
	for _, c := range []struct {
		method, path, want string
		status             int
	}{
		{http.MethodGet, "/g2?as=ann", `retry: \d+` + "\n\nevent: gone\ndata: \n\n", http.StatusOK},
		{http.MethodPost, "/%01/join?as=ann", "there is no such game\n", http.StatusNotFound},
		{http.MethodPost, "/games/g1/join?as=eve", "no route .* a proxy must strip its path prefix .*\n", http.StatusNotFound},
		{http.MethodPost, "/g1/join?as=eve", "there is no seat for you\n", http.StatusConflict},
		{http.MethodPost, "/g1/play?as=eve&card=3", "you cannot play that card now\n", http.StatusConflict},
		{http.MethodPost, "/g1/play?as=ann&card=x", "you cannot play that card now\n", http.StatusConflict},
	} {
		r, err := http.NewRequestWithContext(t.Context(), c.method, "http://"+addr+c.path, nil)
		require.NoError(t, err)
		answer, err := http.DefaultClient.Do(r)
		require.NoError(t, err)
		b, err := io.ReadAll(answer.Body)
		require.NoError(t, err)
		require.NoError(t, answer.Body.Close())
		assert.Equal(t, c.status, answer.StatusCode, c.path)
		assert.Regexp(t, "^"+c.want+"$", string(b), "a player gets our words, and none of the library's")
	}
	look := func(viewer string) (seen Table) {
		r, err := http.Get("http://" + addr + "/g1?as=" + viewer)
		require.NoError(t, err)
		defer r.Body.Close()
		for lines := bufio.NewScanner(r.Body); seen.Players == nil; {
			require.True(t, lines.Scan())
			if data, _ := strings.CutPrefix(lines.Text(), "data: "); strings.HasPrefix(data, "{") {
				require.NoError(t, json.Unmarshal([]byte(data), &seen))
			}
		}
		return seen
	}
	var dealt []int
	hands := map[string][]int{}
	for _, p := range players {
		hands[p] = look(p).Hand
		dealt = append(dealt, hands[p]...)
	}
	assert.Empty(t, look("eve").Hand)
	post("/g1/play?as=ann&card=" + strconv.Itoa(hands["ann"][0]))
	kills, rng := 0, rand.New(rand.NewPCG(long.Seed(t), 0))
	for won := 0; won < 13; {
		if kills == 0 || (kills < 5 && rng.IntN(4) == 0) {
			kill()
			start("50ms")
			kills++
		}
		won = 0
		for _, p := range players {
			seen := look(p)
			for _, c := range seen.Hand {
				require.Contains(t, hands[p], c, "%s sees a card that is not his", p)
			}
			won = seen.Won[0] + seen.Won[1] + seen.Won[2] + seen.Won[3]
		}
		time.Sleep(20 * time.Millisecond)
	}
	kill()

	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	defer db.Close()
	page, err := db.Query(t.Context(), savepoint.Query{Origin: savepoint.OriginTimeout, Limit: 1000})
	require.NoError(t, err)
	timeouts := len(page.Records)
	slices.Sort(dealt)
	t.Logf("%d kills, %d cards dealt, %d played by the timer", kills, len(slices.Compact(dealt)), timeouts)
	assert.Len(t, slices.Compact(dealt), 52)
	assert.Equal(t, 51, timeouts, "each card but ann's is played by the timer, once")
}

// startServer starts the server on a file and returns its address and its process.
func startServer(t *testing.T, path string) (string, *exec.Cmd) {
	t.Helper()
	return startWithTurn(t, path, "1h")
}

// startWithTurn is like startServer, with the time that a turn lasts.
func startWithTurn(t *testing.T, path, turn string) (string, *exec.Cmd) {
	t.Helper()
	server := exec.Command(os.Args[0])
	server.Env = append(os.Environ(), serve+"="+path, "TRICKS_ADDR=localhost:0", "TRICKS_TURN="+turn)
	says, err := server.StderrPipe()
	require.NoError(t, err)
	require.NoError(t, server.Start())
	t.Cleanup(func() { _ = server.Process.Kill(); _ = server.Wait() })
	listening := regexp.MustCompile(`http://(localhost:[1-9]\d*)/ has the games of `)
	for lines, said := bufio.NewReader(says), ""; ; { // After a kill, the log reports that first.
		line, err := lines.ReadString('\n')
		said += line
		require.NoError(t, err, said)
		if address := listening.FindStringSubmatch(line); address != nil {
			return address[1], server
		}
	}
}

// A player's list contains only their games, including those stored with the labels of version 1.0.
func TestList_OwnGamesOnly(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "tricks.db")
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	old, err := savepoint.Register(db, savepoint.Kind[Game]{Name: "tricks", Events: savepoint.Events[Game]{"joined": Joined{}, "played": Played{}},
		Phase: (*Game).phase, Final: []string{"over"}, FinalAsStored: true, Labels: func(g *Game) []string { return g.Players }})
	require.NoError(t, err)
	for id, player := range map[string]string{"old": "ann", "odd": "player:bob"} {
		_, err = old.Append(t.Context(), id, Joined{player})
		require.NoError(t, err)
	}
	require.NoError(t, db.Close())

	address, _ := startServer(t, path)
	url := "http://" + address
	body := func(r *http.Response, err error) string {
		require.NoError(t, err)
		defer r.Body.Close()
		b, err := io.ReadAll(r.Body)
		require.NoError(t, err)
		return string(b)
	}
	body(http.Post(url+"/new/join?as=bob", "", nil))
	for player, want := range map[string]string{"ann": "old open\n", "bob": "new open\n", "player:bob": "odd open\n", "cat": "", "": ""} {
		assert.Equal(t, want, body(http.Get(url+"/?as="+player)), "%q", player)
	}
}

// TestDoc_Commands runs the commands of the package comment in a shell, as a reader would.
func TestDoc_Commands(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("there is no curl")
	}
	address, _ := startServer(t, filepath.Join(t.TempDir(), "tricks.db"))

	source, err := os.ReadFile("main.go")
	require.NoError(t, err)
	var commands []string
	for _, m := range regexp.MustCompile(`(?m)^//\t(.*)$`).FindAllStringSubmatch(string(source), -1) {
		commands = append(commands, strings.ReplaceAll(m[1], "localhost:8080", address))
	}
	require.Contains(t, commands[len(commands)-1], "curl -N", "the last one does not end by itself")
	out, err := exec.Command("sh", "-c", strings.Join(commands[:len(commands)-1], "\n")).Output()
	require.NoError(t, err)
	lines := strings.Split(strings.TrimSpace(string(out)), "\n")
	require.Len(t, lines, 7, "%s", out)
	var before, after Table
	require.NoError(t, json.Unmarshal([]byte(strings.TrimPrefix(lines[4], "data: ")), &before))
	require.NoError(t, json.Unmarshal([]byte(lines[5]), &after), "%s", lines[5])
	assert.Equal(t, before.Hand[:1], after.Trick)
	assert.Equal(t, before.Hand[1:], after.Hand)
	assert.Equal(t, "g1 playing", lines[6])
}

func TestListen_Errors(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer taken.Close()
	for addr, says := range map[string]string{
		taken.Addr().String(): taken.Addr().String() + " is already in use: choose another port with -http, or 0 for any free port",
		":":                   `-http is ":": use localhost:8080, or another port`,
		"8080":                `-http is "8080": use localhost:8080, or another port`,
	} {
		_, _, err := listen(addr)
		assert.EqualError(t, err, says)
	}
}
