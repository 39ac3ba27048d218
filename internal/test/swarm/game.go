package swarm

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
)

// game is the state of the game under test, as the model has it.
type game struct {
	Core  core
	Gold  int64
	Extra extras
}

// core is the part of the state that all versions of the application share.
type core struct {
	Stage    int64 // 0, 1 or one of the constants; see setup.phase
	Players  []string
	Counts   map[string]int64 // moves by name; Apply changes it in place, which exposes aliasing
	Trail    int64            // a hash of the seqs and times of all moves that led here
	Roll     string           // identifies the latest roll
	Die      int64            // what Meta.Rand returned for it
	Deadline int64            // of the timer, in Unix microseconds; 0 means none
	Patience int64            // if not 0, the timer is due this long after the last activity
	Padding  string
	Seal     seal // never broken in a stored state
}

// A seal has its own encoding, which cannot decode a broken one.
type seal struct{ broken bool }

func (s seal) MarshalText() ([]byte, error) { return strconv.AppendBool(nil, s.broken), nil }

func (s *seal) UnmarshalText(text []byte) error {
	if string(text) != "false" {
		return errors.New("the seal is broken")
	}
	return nil
}

const (
	stageOver     = 2
	stageOvertime = 3 // only the update leads there
	stageForfeit  = 4 // likewise, and only the update counts it as final
)

// newGame returns the state before the first move.
func newGame() game { return game{Gold: 1} }

// A move is an event of any version.
type move struct {
	Name string // join, deal, stage, roll, arm, sit, timeout, pad, stamp, fail, spoil, add, idle, double, peek; see newMoves
	N    int64
	Who  string
}

// anonymous replaces the name of a player in a redaction.
const anonymous = "gone"

var (
	players = []string{"ann", "bob", "cyd", "dee"}
	errRule = errors.New("against the rules")
)

func (mv move) check(c *core) error {
	if mv.Name == "join" && mv.Who != anonymous && slices.Contains(c.Players, mv.Who) {
		return errRule
	}
	return nil
}

// play applies the move to the core, except for the die. A move that fails has already
// changed the state, and the library has to undo that.
func (mv move) play(c *core, seq uint64, at int64) error {
	c.Trail = (c.Trail*31 + int64(seq)*7 + at) % 1_000_000_007
	if c.Counts == nil {
		c.Counts = map[string]int64{}
	}
	c.Counts[mv.Name]++
	switch mv.Name {
	case "join":
		c.Players = append(slices.Clone(c.Players[max(0, len(c.Players)-2):]), mv.Who)
	case "deal":
		deal(c)
	case "stage":
		c.Stage = mv.N
	case "roll":
		c.Roll = fmt.Sprintf("%d/%d/%d", mv.N, seq, at)
	case "arm":
		c.Deadline, c.Patience = at+mv.N, 0
	case "sit":
		c.Deadline, c.Patience = 0, mv.N
	case "timeout":
		c.Deadline, c.Patience = 0, 0
	case "pad":
		c.Padding = padding(mv.N)
	case "spoil":
		c.Seal.broken = true
	case "fail":
		return errRule
	}
	return nil
}

// after returns the state after a move, without changing g. revised selects the rules of the update.
func (g game) after(mv move, seq uint64, at int64, revised bool) (game, error) {
	switch mv.Name {
	case "idle":
		return g, nil
	case "add":
		g.Gold += mv.N
	}
	g.Core.Counts = maps.Clone(g.Core.Counts)
	g.Extra, _ = g.Extra.after(mv, revised) // Only the update makes the move that may fail.
	err := mv.play(&g.Core, seq, at)
	return g, err
}

// timer returns when the timer of a state is due, given its last activity, or 0 if it has none.
func (g game) timer(active int64) int64 {
	switch {
	case g.Core.Stage == stageOver || g.Core.Stage == stageForfeit:
		return 0
	case g.Core.Patience != 0:
		return active + g.Core.Patience
	}
	return g.Core.Deadline
}

// resumed returns the state after Kind.Resume.
func (g game) resumed(paused int64) game {
	if g.Core.Deadline != 0 {
		g.Core.Deadline += paused
	}
	return g
}

// equal compares two states, except for the die, which the model cannot predict.
func (g game) equal(other game) bool { return g.sameCore(other) && g.Extra.equal(other.Extra) }

// sameCore is like equal, but ignores the extras.
func (g game) sameCore(other game) bool {
	a, b := g.Core, other.Core
	return g.Gold == other.Gold && a.Stage == b.Stage && a.Trail == b.Trail && a.Roll == b.Roll &&
		a.Deadline == b.Deadline && a.Patience == b.Patience && a.Padding == b.Padding &&
		slices.Equal(a.Players, b.Players) && maps.Equal(a.Counts, b.Counts)
}

// padding returns about n bytes of text that compresses poorly.
func padding(n int64) string {
	b := make([]byte, 0, max(n, 0)+16)
	for x := n; int64(len(b)) < n; x = (x*1103515245 + 12345) % (1 << 31) {
		b = append(strconv.AppendInt(b, x, 16), ' ')
	}
	return string(b)
}
