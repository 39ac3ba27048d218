//go:build slow

package recorded_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// terrain is a state of which an event can change any number of bytes.
type terrain struct{ Cells []byte }

// stirred changes the first N bytes of a terrain.
type stirred struct {
	N     int
	Input []byte
}

func (e stirred) Apply(s *terrain, m savepoint.Meta) error {
	_, err := rand.NewChaCha8([32]byte{byte(m.Seq), byte(m.Seq >> 8)}).Read(s.Cells[:e.N])
	return err
}

// A workload is the traffic of a kind. In each of its steps, every game gets one event.
type workload struct {
	unrecorded bool
	size       int // of the state; 2,000 bytes by default
	games      int // 1 by default
	steps      int
	pause      func(step int) time.Duration // before the step
	event      func(game, step int) stirred
}

func every(d time.Duration) func(int) time.Duration { return func(int) time.Duration { return d } }

func always(e stirred) func(int, int) stirred { return func(int, int) stirred { return e } }

// A floodWarning is a line of the log that reports a flood.
type floodWarning struct {
	Level, Msg, Kind, ID string
	PerEvent             int `json:"bytes_per_event"`
	PerSecond            int `json:"bytes_per_second"`
}

func (w workload) warnings(t *testing.T) (warnings []floodWarning) {
	var log bytes.Buffer
	var elapsed atomic.Int64
	start := time.Now()
	db, err := savepoint.Open(filepath.Join(t.TempDir(), "games.db"), &savepoint.Options{
		Logger: slog.New(slog.NewJSONHandler(&log, nil)),
		Now:    func() time.Time { return start.Add(time.Duration(elapsed.Load())) },
	})
	require.NoError(t, err)
	defer db.Close()
	s, err := savepoint.Register(db, savepoint.Kind[terrain]{
		Name:       "terrain",
		Unrecorded: w.unrecorded,
		Events:     savepoint.Events[terrain]{"stirred": stirred{}},
		New:        func() terrain { return terrain{make([]byte, max(w.size, 2000))} },
	})
	require.NoError(t, err)
	var acks []*savepoint.Ack
	for step := range w.steps {
		elapsed.Add(int64(w.pause(step)))
		for game := range max(w.games, 1) {
			acks = append(acks, s.Go(t.Context(), fmt.Sprint("g", game), w.event(game, step)))
		}
	}
	for _, ack := range acks {
		_, err := ack.Wait(t.Context())
		require.NoError(t, err)
	}
	require.NoError(t, db.Close())
	for line := range strings.Lines(log.String()) {
		var warning floodWarning
		require.NoError(t, json.Unmarshal([]byte(line), &warning))
		if strings.Contains(warning.Msg, "floods the disk") {
			warnings = append(warnings, warning)
		}
	}
	return warnings
}

var (
	smallMove   = stirred{N: 100}
	largeChange = stirred{N: 1500}
)

// largeEvery returns events of which each nth is a large change.
func largeEvery(n int) func(int, int) stirred {
	return func(_, step int) stirred {
		if step%n == 0 {
			return largeChange
		}
		return smallMove
	}
}

func TestFlood_WarnsOnce(t *testing.T) {
	warnings := workload{games: 2, steps: 1000, pause: every(time.Second / 20), event: always(largeChange)}.warnings(t)
	require.Len(t, warnings, 1)
	w := warnings[0]
	assert.Equal(t, "WARN", w.Level)
	assert.Equal(t, "terrain", w.Kind)
	assert.Equal(t, "g0", w.ID)
	assert.Contains(t, w.Msg, "set Kind.Unrecorded")
	assert.Contains(t, w.Msg, "docs/REALTIME.md")
	assert.InEpsilon(t, largeChange.N, w.PerEvent, 0.05)
	assert.InEpsilon(t, 20*largeChange.N, w.PerSecond, 0.05)
}

func TestFlood_Ticks(t *testing.T) {
	for name, w := range map[string]workload{
		"slow ticks": {steps: 110, pause: every(time.Second / 5), event: always(largeChange)},
		"fast ticks": {steps: 2600, pause: every(time.Second / 128), event: always(largeChange)},
		"with a map": {size: 20_000, steps: 110, pause: every(time.Second / 5), event: always(largeChange)},
		"beside a game that has paused": {games: 2, steps: 130, pause: every(time.Second / 5), event: func(game, step int) stirred {
			if game == 0 && step > 3 {
				return smallMove
			}
			return largeChange
		}},
		"beside a game that deals often": {games: 2, steps: 420, pause: every(time.Second / 10), event: func(game, step int) stirred {
			return largeEvery(4-3*game)(game, step)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "slow ticks" || name == "with a map")
			assert.Len(t, w.warnings(t), 1)
		})
	}
}

func TestFlood_OtherKindsGetNoWarning(t *testing.T) {
	bursts := func(step int) time.Duration {
		if step%100 == 0 {
			return 10 * time.Second
		}
		return time.Millisecond
	}
	for name, w := range map[string]workload{
		"ticks without Recorded":     {unrecorded: true, steps: 220, pause: every(time.Second / 10), event: always(largeChange)},
		"thousands of games deal":    {games: 2000, steps: 2, pause: every(time.Second), event: largeEvery(2)},
		"many games with slow turns": {games: 20, steps: 25, pause: every(time.Second), event: always(largeChange)},
		"a busy profile":             {steps: 220, pause: every(time.Second / 10), event: always(stirred{N: 800})},
		"a busy bank":                {size: 40_000, steps: 110, pause: every(time.Second / 5), event: always(largeChange)},
		"large events":               {steps: 220, pause: every(time.Second / 10), event: always(stirred{N: 1500, Input: make([]byte, 1000)})},
		"bots that deal often":       {steps: 440, pause: every(time.Second / 20), event: largeEvery(3)},
		"bots at full speed":         {steps: 6200, pause: every(time.Second / 300), event: always(largeChange)},
		"a short test":               {steps: 300, pause: every(time.Second / 20), event: always(largeChange)},
		"a clock that stands still":  {steps: 500, pause: every(0), event: always(largeChange)},
		"bursts":                     {steps: 400, pause: bursts, event: always(largeChange)},
	} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "bursts" || name == "a busy profile")
			assert.Empty(t, w.warnings(t))
		})
	}
}
