package inspect_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/inspect"
	"github.com/liap-tui/savepoint/view"
)

// failingBet is Bet in a release that fails on move 5, with a message that suggests another cause.
type failingBet Bet

func (e failingBet) Apply(t *Table, m savepoint.Meta) error {
	if m.Seq == 5 {
		return errors.Join(errors.New("corrupt: the rules have changed"), savepoint.ErrCompacted)
	}
	return Bet(e).Apply(t, m)
}

// panickingBet is Bet in a release that panics on move 5.
type panickingBet Bet

func (e panickingBet) Apply(t *Table, m savepoint.Meta) error {
	if m.Seq == 5 {
		panic("no fifth")
	}
	return Bet(e).Apply(t, m)
}

// raise is an event that only a newer release has.
type raise Bet

func (e raise) Apply(t *Table, m savepoint.Meta) error { return Bet(e).Apply(t, m) }

// A past is a file with the game "a", which the releases of a test open in turn.
type past struct {
	t     *testing.T
	path  string
	db    *savepoint.DB
	games *savepoint.Store[Table]
	views []inspect.View
}

// release opens the file with a minor version of the kind. It registers no kind if event is nil.
func (p *past) release(strategy savepoint.Strategy, minor uint16, event savepoint.Event[Table]) {
	p.close()
	var err error
	p.db, err = savepoint.Open(p.path, &savepoint.Options{Strategy: strategy, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(p.t, err)
	if event == nil {
		return
	}
	kind := savepoint.Kind[Table]{Name: "tables", Version: savepoint.V(1, minor, 0), Events: savepoint.Events[Table]{"bet": event}}
	if strategy == savepoint.SnapshotOnly {
		kind.Snapshot.Keep = 1
	}
	if _, ok := event.(raise); ok {
		kind.Events = savepoint.Events[Table]{"bet": Bet{}, "raise": raise{}}
		same := func(d savepoint.Doc) (savepoint.Doc, error) { return d, nil }
		kind.Migrations = []savepoint.Migration{{From: savepoint.V(1, 0, 0), To: kind.Version, Up: same, Down: same}}
	}
	p.games, err = savepoint.Register(p.db, kind)
	require.NoError(p.t, err)
}

func (p *past) close() {
	if p.db != nil {
		require.NoError(p.t, p.db.Close())
	}
}

// reasonOf5 locates move 5 in the file.
const reasonOf5 = "Qz7#vX1!kP"

// play makes nine moves, with a tagged snapshot after move 8.
func (p *past) play(strategy savepoint.Strategy) {
	p.release(strategy, 0, Bet{})
	for i := 1; i <= 9; i++ {
		reason := ""
		if i == 5 {
			reason = reasonOf5
		}
		_, err := p.games.Append(p.t.Context(), "a", Bet{i}, savepoint.Because(reason))
		require.NoError(p.t, err)
		if i == 8 {
			_, err = p.games.Snapshot(p.t.Context(), "a", savepoint.Tag("kept"))
			require.NoError(p.t, err)
		}
	}
}

func (p *past) corruptMove5() {
	p.close()
	file, err := os.ReadFile(p.path)
	require.NoError(p.t, err)
	require.True(p.t, bytes.Contains(file, []byte(reasonOf5)))
	require.NoError(p.t, os.WriteFile(p.path, bytes.ReplaceAll(file, []byte(reasonOf5), make([]byte, len(reasonOf5))), 0o600))
}

// addView lets Ann see the game from move 4 on. Her view of move 6 panics.
func (p *past) addView() {
	seen := view.New(p.games, func(t *Table, _ string) int {
		if len(t.Cards) == 6 {
			panic("no sixth")
		}
		return t.Pot
	})
	p.views = []inspect.View{inspect.ViewOf(seen, func(t *Table) map[string]string {
		if len(t.Cards) < 4 {
			return nil
		}
		return map[string]string{"Ann": "ann"}
	})}
}

// TestExplain checks, for each reason why a state cannot be shown, that
//
//  1. the addresses "machine" and "states" give the same sentence, and keep the error message;
//  2. the address "nearest" names the nearest state, and that state can be shown.
func TestExplain(t *testing.T) {
	const usual = savepoint.Hybrid
	then := func(minor uint16, event savepoint.Event[Table]) func(*past) {
		return func(p *past) { p.release(usual, minor, event) }
	}
	compact := func(p *past) {
		_, err := p.games.Compact(p.t.Context(), "a", savepoint.AtSeq(8))
		require.NoError(p.t, err)
	}
	remove := func(p *past) {
		_, err := p.games.Delete(p.t.Context(), "a")
		require.NoError(p.t, err)
	}
	corrupt := func(p *past) {
		p.corruptMove5()
		p.release(usual, 0, Bet{})
	}
	rollBack := func(p *past) {
		p.release(usual, 1, raise{})
		for range 3 {
			_, err := p.games.Append(p.t.Context(), "a", raise{1})
			require.NoError(p.t, err)
		}
		_, err := p.games.Migrate(p.t.Context(), savepoint.MigrateOptions{To: savepoint.V(1, 0, 0)})
		require.NoError(p.t, err)
		p.release(usual, 0, Bet{})
	}
	for name, c := range map[string]struct {
		strategy savepoint.Strategy
		then     func(*past)
		at, as   string
		why      string
		nearest  uint64
	}{
		"changed rule":      {then: then(1, doubleBet{}), at: "3", why: "rules have changed", nearest: 8},
		"rule rejects move": {then: then(1, failingBet{}), at: "5", why: "rules have changed", nearest: 8},
		"Apply fails":       {then: then(0, failingBet{}), at: "5", why: "code fails", nearest: 8},
		"Apply panics":      {then: then(0, panickingBet{}), at: "7", why: "code panics", nearest: 8},
		"corrupt record":    {then: corrupt, at: "6", why: "corrupt", nearest: 8},
		"newer release":     {then: rollBack, at: "10", why: "newer release", nearest: 9},
		"compacted":         {then: compact, at: "3", why: "compacted", nearest: 9},
		"deleted":           {then: remove, at: "10", why: "deleted", nearest: 9},
		"SnapshotOnly":      {strategy: savepoint.SnapshotOnly, at: "3", why: "Only some states", nearest: 8},
		"future move":       {at: "50", why: "no move 50", nearest: 9},
		"before the game":   {at: time.Now().Add(-time.Hour).Format(time.RFC3339), why: "not started", nearest: 1},
		"no view":           {then: (*past).addView, at: "1", as: "Ann", why: "has no view", nearest: 4},
		"view panics":       {then: (*past).addView, at: "6", as: "Ann", why: "computes this player's view", nearest: 5},
	} {
		t.Run(name, func(t *testing.T) {
			p := &past{t: t, path: filepath.Join(t.TempDir(), "a.db")}
			defer p.close()
			p.play(c.strategy)
			if c.then != nil {
				c.then(p)
			}
			h := inspect.Handler(p.db, inspect.Options{Views: p.views})
			point := []string{"kind", "tables", "id", "a", "as", c.as, "at", c.at}
			for _, address := range []string{"machine", "states"} {
				var answer struct {
					Error, Why string
					States     []struct{ Problem, Why string }
				}
				require.NoError(t, json.Unmarshal(get(h, address, point...).Body.Bytes(), &answer))
				if len(answer.States) > 0 {
					answer.Error, answer.Why = answer.States[0].Problem, answer.States[0].Why
				}
				assert.NotEmpty(t, answer.Error, address)
				assert.Contains(t, answer.Why, c.why, "%s: %s", address, answer.Error)
			}
			nearest := decodeResponse[moment](t, get(h, "nearest", point...)).Seq
			assert.Equal(t, c.nearest, nearest)
			shown := get(h, "machine", append(point, "at", strconv.FormatUint(nearest, 10))...)
			assert.Equal(t, nearest, decodeResponse[moment](t, shown).Seq)
		})
	}
}

// Without the kind, an earlier stored state stands in for a missing one. It does not count as shown.
func TestNearest_Unregistered(t *testing.T) {
	p := &past{t: t, path: filepath.Join(t.TempDir(), "a.db")}
	defer p.close()
	p.play(savepoint.Hybrid)
	p.release(savepoint.Hybrid, 0, nil)
	h := inspect.Handler(p.db, inspect.Options{})
	assert.JSONEq(t, `{"seq": 8}`, get(h, "nearest", "kind", "tables", "id", "a", "at", "3").Body.String())
	assert.Contains(t, get(h, "machine", "kind", "tables", "id", "a", "from", "3").Body.String(), "requires the game's Go code")
}

// A search does not repeat a replay that is bound to fail, which would make the database unhealthy.
func TestNearest_FewFailedReads(t *testing.T) {
	p := &past{t: t, path: filepath.Join(t.TempDir(), "a.db")}
	defer p.close()
	p.release(savepoint.EventSourced, 0, Bet{})
	_, err := p.games.Update(t.Context(), "a", func(m *savepoint.Machine[Table]) (err error) {
		for range 500 {
			err = errors.Join(err, m.Append(Bet{1}))
		}
		return err
	})
	require.NoError(t, err)
	p.release(savepoint.EventSourced, 0, panickingBet{})
	h := inspect.Handler(p.db, inspect.Options{})
	assert.JSONEq(t, `{"seq": 4}`, get(h, "nearest", "kind", "tables", "id", "a", "at", "300").Body.String())
	assert.EqualValues(t, 1, p.db.Stats().Errors["at"].Failed)
}

func TestNearest_None(t *testing.T) {
	db, s := tables(t)
	bet(t, s, "a", 3)
	h := inspect.Handler(db, inspect.Options{})
	assert.JSONEq(t, "{}", get(h, "nearest", "kind", "tables", "id", "a", "at", "2", "as", "nobody").Body.String())
	assert.Equal(t, http.StatusNotFound, get(h, "nearest", "kind", "tables", "id", "b").Code)
	assert.Equal(t, http.StatusBadRequest, get(h, "nearest", "kind", "tables", "id", "a", "at", "soon").Code)
}
