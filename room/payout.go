package room

import (
	"context"

	"github.com/liap-tui/savepoint"
)

// A Payout is the transaction that settles a match. It is valid only during Game.Pay. If one of its
// events fails, none is stored.
type Payout struct {
	tx *savepoint.Tx
	// The events wait until all machines are locked. Otherwise a write to a busy machine, such as
	// a leaderboard, would make the transaction start again.
	appends []func() error
	err     error
}

// Give appends an event to a machine that exists, such as a player's profile, and reports whether
// it exists. So a reward never brings back a player who was deleted or purged during the match.
//
// If an erasable machine lacks its key, the payout waits, because the key store may only be missing.
// If a restored backup has brought back a purged profile, purge it again.
func (p *Payout) Give[T any](store *savepoint.Store[T], id string, event savepoint.Event[T]) bool {
	return p.add(store, id, event, false)
}

// Add appends an event to a machine, and creates the machine if it does not exist. Use it for what
// belongs to no player, such as the leaderboard of a day.
func (p *Payout) Add[T any](store *savepoint.Store[T], id string, event savepoint.Event[T]) {
	p.add(store, id, event, true)
}

func (p *Payout) add[T any](store *savepoint.Store[T], id string, event savepoint.Event[T], create bool) bool {
	if p.err != nil {
		return false
	}
	m, err := store.In(p.tx, id)
	if p.err = err; err != nil {
		return false
	}
	if head := m.Head(); !create && (head.Seq == 0 || head.Deleted) {
		return false
	}
	p.appends = append(p.appends, func() error { return m.Append(event) })
	return true
}

// pay settles the match if it is over and not paid yet, and waits until that is durable.
func (r *room[S, I]) pay(ctx context.Context) error {
	g, matches := &r.rooms.game, r.rooms.matches
	return matches.DB().Update(ctx, func(tx *savepoint.Tx) error {
		m, err := matches.In(tx, r.id)
		if err != nil || m.Head().Seq == 0 || !g.inPlay(m.Head()) || !g.Over(m.State()) {
			return err
		}
		p := &Payout{tx: tx}
		settled := g.Pay(m.State(), p)
		if p.err != nil {
			return p.err
		}
		for _, appendEvent := range p.appends {
			if err := appendEvent(); err != nil {
				return err
			}
		}
		if err := m.Append(settled); err != nil || !g.inPlay(m.Head()) {
			return err
		}
		return &phaseError{"the event of Game.Pay", m.Head().Phase, "let Kind.Phase return another for a paid match, or it would be paid again"}
	})
}
