package arena

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

// testTicks ends a match between two keyframes, and between two rows of inputs.
const testTicks = 2*keyframeTicks + inputTicks + 7

// simulate returns the nth match at a tick, computed without a server.
func simulate(n, tick int) (id string, m match) {
	id, s := matchSetup(n, testTicks)
	m, c := newMatch(s), newClients(n)
	for range tick {
		m.advance(c.inputs())
	}
	return id, m
}

// store plays two matches on a server, and closes it.
func store(t *testing.T, name string) (dir string) {
	dir = t.TempDir()
	size, err := MatchSize(name, dir, 2, testTicks)
	require.NoError(t, err)
	require.Positive(t, size)
	return dir
}

func TestMatch_Bodies(t *testing.T) {
	_, s := matchSetup(1, MatchTicks)
	m, c := newMatch(s), newClients(1)
	least, most := firstDrones, 0
	for range 2 * 60 * ticksPerSecond {
		m.advance(c.inputs())
		least = min(least, len(m.Drones)+len(m.Shots))
		most = max(most, len(m.Drones)+len(m.Shots))
	}
	require.InDelta(t, 150, least, 10)
	require.InDelta(t, 270, most, 15)
}

func TestTypedServer_Stores(t *testing.T) {
	for _, name := range []string{Savepoint, Recorded} {
		t.Run(name, func(t *testing.T) {
			s, err := openTypedServer(store(t, name), name == Recorded)
			require.NoError(t, err)
			defer func() { require.NoError(t, s.close()) }()

			id, want := simulate(2, 150)
			got, err := s.matches.At(t.Context(), id, savepoint.AtSeq(1+150))
			require.NoError(t, err)
			require.Equal(t, want, got.Value)

			_, want = simulate(2, testTicks)
			want.Paid = true
			got, err = s.matches.Load(t.Context(), id)
			require.NoError(t, err)
			require.Equal(t, want, got.Value)
			for _, p := range want.Players {
				w, err := s.wallets.Load(t.Context(), p.Account)
				require.NoError(t, err)
				require.EqualValues(t, p.Score, w.Value.Coins)
			}
		})
	}
}

// The logged inputs lead to each keyframe, and to the end of the match.
func TestHandServer_Stores(t *testing.T) {
	s, err := openHandServer(store(t, SQLite))
	require.NoError(t, err)
	defer func() { require.NoError(t, s.close()) }()

	id, m := simulate(2, 0)
	rows, err := s.db.Query("SELECT keyframe, tick, data FROM log WHERE game = ? ORDER BY tick, keyframe", id)
	require.NoError(t, err)
	ticks := map[bool][]int{}
	for rows.Next() {
		var row logRow
		require.NoError(t, rows.Scan(&row.keyframe, &row.tick, &row.data))
		if row.keyframe {
			require.Equal(t, keyframe(&m), row.data)
		} else {
			replay(&m, row.data)
		}
		require.Equal(t, row.tick, m.Tick)
		ticks[row.keyframe] = append(ticks[row.keyframe], row.tick)
	}
	require.NoError(t, rows.Err())
	require.Equal(t, []int{0, 100, 200}, ticks[true])
	require.Equal(t, []int{20, 40, 60, 80, 100, 120, 140, 160, 180, 200, 220, 227}, ticks[false])
	_, want := simulate(2, testTicks)
	require.Equal(t, want, m)
	for _, p := range want.Players {
		var coins int32
		require.NoError(t, s.db.QueryRow("SELECT coins FROM wallets WHERE account = ?", p.Account).Scan(&coins))
		require.Equal(t, p.Score, coins)
	}
}

// replay advances a match by a row of inputs.
func replay(m *match, data []byte) {
	for len(data) > 0 {
		inputs := make([]input, data[0])
		data = data[1:]
		for i := range inputs {
			inputs[i] = input{data[0] &^ fireBit, int8(data[1]), int8(data[2]), data[3], data[0]&fireBit != 0}
			data = data[4:]
		}
		m.advance(inputs)
	}
}

// On a clock that waits for the rooms, the only pause is for the payout between two matches.
func TestPlay(t *testing.T) {
	for name, pause := range map[string]float64{Nothing: 0, SQLite: 0.05, Savepoint: 0} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, err := Play(t.Context(), name, t.TempDir(), Load{Rooms: 3, Length: 30, WarmUp: time.Second, Duration: 2 * time.Second})
				require.NoError(t, err)
				require.InDelta(t, 1, c.Ran, 0.03+pause)
				require.Positive(t, c.LiveHeap)
			})
		})
	}
}

// In real time, every server gets the inputs of its connections, and pays the scores.
func TestPlay_InputsArePaid(t *testing.T) {
	load := Load{Rooms: 1, Length: 100, WarmUp: time.Second, Duration: 6 * time.Second}
	_, first := matchSetup(1, load.Length)
	dir := t.TempDir()
	for _, name := range []string{SQLite, Savepoint} {
		synctest.Test(t, func(t *testing.T) {
			_, err := Play(t.Context(), name, dir, load)
			require.NoError(t, err)
		})
	}
	hand, err := openHandServer(dir)
	require.NoError(t, err)
	defer func() { require.NoError(t, hand.close()) }()
	typed, err := openTypedServer(dir, false)
	require.NoError(t, err)
	defer func() { require.NoError(t, typed.close()) }()

	total := 0
	for _, account := range first.Accounts {
		var coins int
		require.NoError(t, hand.db.QueryRow("SELECT coins FROM wallets WHERE account = ?", account).Scan(&coins))
		w, err := typed.wallets.Load(t.Context(), account)
		require.NoError(t, err)
		require.Equal(t, coins, w.Value.Coins)
		total += coins
	}
	require.Positive(t, total)
}
