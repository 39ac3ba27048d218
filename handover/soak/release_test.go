//go:build unix

package soak_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keep"
)

// A release describes one build of the game server.
type release struct {
	Number int
	Schema int // the major version of both kinds
	Fault  fault
}

// running is the release that this process behaves as.
var running release

// A fault is what is wrong with a release. It is empty for a good one.
type fault string

const (
	changedApply     fault = "a changed Apply"
	stricterValidate fault = "a stricter Validate"
	failingMigration fault = "a failing migration"
	missingKind      fault = "a missing kind"
	crashInRehearsal fault = "a crash in the rehearsal"
	crashAfterOpen   fault = "a crash after Open"
	crashAfterWrite  fault = "a crash after a write"
	panicInStart     fault = "a panic in start"
)

// symptoms maps each fault to a pattern for the output of its release.
var symptoms = map[fault]string{
	changedApply:     `(?s)Serve failed: .*(player|absent)-\d`,
	stricterValidate: `(?s)Serve failed: .*the total is too high`,
	failingMigration: `(?s)Serve failed: .*the total cannot be converted`,
	missingKind:      `(?s)Serve failed: .*\btable\b`,
	crashInRehearsal: string(crashInRehearsal),
	crashAfterOpen:   string(crashAfterOpen),
	crashAfterWrite:  string(crashAfterWrite),
	panicInStart:     string(panicInStart),
}

// plan returns the releases to deploy after the first one, in random order: the given number of
// good ones, of which every third migrates, and each broken one the given number of times.
// A quick run has only a sample of the broken ones.
func plan(r *rand.Rand, good, broken int) []release {
	type change struct {
		fault      fault
		migrations int
	}
	changes := slices.Repeat([]change{
		{changedApply, 0}, {stricterValidate, 0}, {failingMigration, 1}, {missingKind, 0},
		{crashInRehearsal, 0}, {crashAfterOpen, 0}, {crashAfterOpen, 1}, {crashAfterWrite, 0},
		{panicInStart, 0}, {panicInStart, 1},
	}, broken)
	if long.Quick() {
		changes = []change{{failingMigration, 1}, {crashAfterWrite, 0}, {panicInStart, 1}}
	}
	for i := range good {
		changes = append(changes, change{migrations: i % 3 / 2})
	}
	var releases []release
	schema := 1
	for i, n := range r.Perm(len(changes)) {
		c := changes[n]
		releases = append(releases, release{i + 1, schema + c.migrations, c.fault})
		if c.fault == "" {
			schema += c.migrations
		}
	}
	return releases
}

// A game is the state of the event kind.
type game struct {
	Moves int
	// Total is the sum of the cards times the schema's number, so a migration that is skipped or
	// applied twice gives a wrong sum.
	Total  int
	Absent bool // the turn timer makes all moves
	Over   bool
}

// A move is the event of a game, and the body of a request.
type move struct {
	Number int // 1 for the first move of a game
	Card   int
	Absent bool
	Last   bool
}

func (m move) Apply(g *game, _ savepoint.Meta) error {
	if m.Number != g.Moves+1 {
		return fmt.Errorf("move %d follows move %d", m.Number, g.Moves)
	}
	if running.Fault == changedApply {
		m.Card++
	}
	*g = game{m.Number, g.Total + m.Card*running.Schema, m.Absent, m.Last}
	return nil
}

// A table is the state of the keep kind. Its fields mean the same as in a game.
type table struct {
	mu    sync.Mutex
	Moves int
	Total int
	Over  bool
}

func phase(over bool) string {
	if over {
		return "over"
	}
	return "playing"
}

type stores struct {
	games  *savepoint.Store[game]
	tables *keep.Store[table]
}

// registerKinds registers the kinds of the running release.
func registerKinds(db *savepoint.DB) (s stores, err error) {
	games := savepoint.Kind[game]{
		Name:       "game",
		Version:    version(running.Schema),
		Events:     savepoint.Events[game]{"move": move{}},
		Unrecorded: true,
		Phase:      func(g *game) string { return phase(g.Over) },
		Final:      []string{phase(true)},
		Validate: func(g *game) error {
			if running.Fault == stricterValidate && g.Total > running.Schema {
				return errors.New("the total is too high")
			}
			return nil
		},
		Timer: func(s *savepoint.State[game]) (time.Time, savepoint.Event[game]) {
			turn := 24 * time.Hour
			if s.Value.Absent {
				turn = 100 * time.Millisecond
			}
			return s.Updated.Add(turn), move{Number: s.Value.Moves + 1, Card: 1, Absent: true}
		},
	}
	tables := keep.Kind[table]{
		Name:    "table",
		Version: games.Version,
		Phase:   func(t *table) string { return phase(t.Over) },
		Final:   games.Final,
	}
	for from := 1; from < running.Schema; from++ {
		up := func(d savepoint.Doc) (savepoint.Doc, error) {
			total, ok := d["Total"].(int64)
			if !ok || (running.Fault == failingMigration && from+1 == running.Schema && total > 0) {
				return nil, errors.New("the total cannot be converted")
			}
			d["Total"] = total / int64(from) * int64(from+1)
			return d, nil
		}
		games.Migrations = append(games.Migrations, savepoint.Migration{From: version(from), To: version(from + 1), Up: up})
		tables.Migrations = append(tables.Migrations, keep.Migration{From: version(from), To: version(from + 1), Up: up})
	}
	if s.games, err = savepoint.Register(db, games); err == nil && running.Fault != missingKind {
		s.tables, err = keep.Register(db, tables)
	}
	return s, err
}

func version(schema int) savepoint.Version { return savepoint.V(uint16(schema), 0, 0) }
