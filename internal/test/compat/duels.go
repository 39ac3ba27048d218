package compat

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/liap-tui/savepoint"
)

// A Duel is the state of a kind with Kind.Recorded, which was added in 0.8.0. A move changes only a
// small part of it, so it is stored as a difference.
type Duel struct {
	Board  [48]string
	Log    []string
	Scores map[string]int
	Over   bool
}

type (
	// struck is a move under the rule of version 1.0.0.
	struck struct {
		Field int
		Last  bool
	}
	// struckTwice is the same move under the rule of 1.1.0, which doubles the points.
	struckTwice struct {
		Field int
		Last  bool
	}
)

func (e struck) Apply(d *Duel, _ savepoint.Meta) error {
	d.strike(e, 1)
	return nil
}

func (e struckTwice) Apply(d *Duel, _ savepoint.Meta) error {
	d.strike(struck(e), 2)
	return nil
}

func (d *Duel) strike(e struck, points int) {
	if d.Scores == nil {
		d.Scores = map[string]int{}
	}
	player := []string{"ann", "bob"}[e.Field%2]
	d.Board[e.Field*7%len(d.Board)] = player
	d.Log = append(d.Log[max(0, len(d.Log)-7):], fmt.Sprintf("%s gets %d for field %d", player, points, e.Field))
	d.Scores[player] += points
	d.Over = e.Last
}

func duelKind(minor uint16, move savepoint.Event[Duel]) savepoint.Kind[Duel] {
	return savepoint.Kind[Duel]{
		Name: "duel", Version: savepoint.V(1, minor, 0), Recorded: true,
		Events: savepoint.Events[Duel]{"struck": move},
		Phase: func(d *Duel) string {
			if d.Over {
				return "over"
			}
			return "playing"
		},
		Final:    []string{"over"},
		Snapshot: savepoint.SnapshotPolicy{Events: 20},
	}
}

var (
	oldDuel = duelKind(0, struck{})
	newDuel = duelKind(1, struckTwice{})
)

// A duelPlan lists how many moves a duel gets under each rule, and whether the last one ends it.
type duelPlan struct {
	id           string
	early, later int
	ends         bool
}

// duelPlans are the stored duels. Where there is an archive, it gets the moves of the first.
var duelPlans = []duelPlan{
	{"finished", 48, 0, true},
	{"finished later", 10, 15, true},
	{"in play", 23, 6, false},
}

// move returns the move with index i.
func (p duelPlan) move(i int) struck {
	return struck{Field: i, Last: p.ends && i == p.early+p.later-1}
}

// HasDuels reports whether the directory of testdata/compat with the given name was written with
// PlayDuels. Those that predate 0.8.0 were not.
func HasDuels(release string) bool {
	return HasRealms(release) && !slices.Contains([]string{"v0.3.0", "v0.4.0", "v0.5.0", "v0.6.0", "v0.7.0"}, release)
}

// beginDuels makes the moves under the old rule.
func (c *script) beginDuels(db *savepoint.DB) {
	duels, err := savepoint.Register(db, oldDuel)
	if err != nil {
		c.did("register", err)
		return
	}
	for _, p := range duelPlans {
		for i := range p.early {
			c.wrote(duels.Append(c, p.id, p.move(i)))
		}
	}
}

// PlayDuels continues the duels of Play under the new rule. CheckDuels verifies them.
func (g *Games) PlayDuels(ctx context.Context) error {
	c := &script{Context: ctx}
	for _, p := range duelPlans {
		for i := range p.later {
			c.wrote(storesOf(g).duels.Append(ctx, p.id, struckTwice(p.move(p.early+i))))
		}
	}
	return c.err
}

// CheckDuels compares each past state of each duel with what its players saw. The registered rule
// cannot reproduce those states, so they must come from the records. Call Unarchive first.
func (g *Games) CheckDuels(ctx context.Context) (err error) {
	for _, p := range duelPlans {
		var want Duel
		expect := func(what string, got Duel, failed error) {
			if failed != nil || !reflect.DeepEqual(want, got) {
				err = errors.Join(err, fmt.Errorf("duel %q, %s: got %+v and error %v, want %+v", p.id, what, got, failed, want))
			}
		}
		for i := range p.early + p.later {
			points := 1
			if i >= p.early {
				points = 2
			}
			want.strike(p.move(i), points)
			st, failed := storesOf(g).duels.At(ctx, p.id, savepoint.AtSeq(uint64(i+1)))
			expect(fmt.Sprint("move ", i+1), st.Value, failed)
		}
		st, failed := storesOf(g).duels.Load(ctx, p.id)
		expect("latest state", st.Value, failed)
	}
	return err
}
