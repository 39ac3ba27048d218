package maintain

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/internal/run/task"
	"github.com/liap-tui/savepoint/internal/service/catalog"
	"github.com/liap-tui/savepoint/internal/storage/heads"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/report"
)

// verify makes one pass of the verification. It replays one machine after another, so that a
// changed Apply is reported before the game is needed.
func (m *Maintainer) verify(ctx context.Context) error {
	rest := func(ctx context.Context, began time.Time) error {
		return m.env.Catalog.Tasks.Rest(ctx, task.Idle, began)
	}
	return m.verifyKinds(func(k *Kind) error { return k.verifyNext(ctx, k.verification(rest)) })
}

// VerifyAll verifies all machines at once, without pauses. It is for tests.
func (m *Maintainer) VerifyAll(ctx context.Context) error {
	rest := func(context.Context, time.Time) error { return nil }
	return m.verifyKinds(func(k *Kind) error { return k.verification(rest).Sweep(ctx, "", nil) })
}

func (m *Maintainer) verifyKinds(verify func(*Kind) error) error {
	for _, k := range m.all() {
		if !k.KeepsEvents && !k.headsMayBeStale() { // There is nothing to replay or to compare.
			continue
		}
		if err := verify(k); err != nil {
			return fmt.Errorf("kind %q: %w", k.Name, err)
		}
	}
	m.count(func(s *report.VerifyStats) { s.Passes++ })
	return nil
}

// verification returns a Pass that verifies machines.
func (k *Kind) verification(rest func(context.Context, time.Time) error) *Pass {
	p := k.pass(rest, func(ctx context.Context, ids []string) error {
		began := time.Now()
		pause := func() error {
			err := rest(ctx, began)
			began = time.Now()
			return err
		}
		for _, id := range ids {
			if !k.KeepsEvents {
				k.machines.CheckHead(ctx, id)
			} else if err := k.machines.Verify(ctx, id, pause); err != nil {
				return err
			}
			if err := pause(); err != nil {
				return err
			}
		}
		return nil
	})
	p.Select = func(h *heads.Stored) bool { return !errors.Is(h.Err, keystore.ErrNoKey) } // An erased machine has nothing to replay.
	return p
}

// pass returns a Pass that visits every machine that it comes to. A slice of its sweep has four
// pages.
func (k *Kind) pass(rest func(context.Context, time.Time) error, visit func(context.Context, []string) error) *Pass {
	c := k.of.env.Catalog
	return &Pass{Catalog: c, Kind: k.Kind, Page: int(c.SweepSize() / 4), Visit: visit, Rest: rest}
}

// verifyNext verifies the machines that were written since the previous pass, and the next slice of
// the sweep. Any process may be the first to run a release with a changed Apply, so its first pass
// starts with the machines in play, and makes the sweep visit every machine again.
func (k *Kind) verifyNext(ctx context.Context, p *Pass) error {
	c := &k.verified
	last, err := p.Catalog.LastPosition(ctx)
	if err != nil {
		return err
	}
	reached := c.Verified
	if !k.begun {
		reached = k.recent()
	}
	if err := c.open(ctx); err != nil {
		return err
	}
	if err := c.update(ctx, func(p *catalog.Progress) {
		if p.Verified == 0 || p.Verified > last {
			p.Verified = reached
		}
		if !k.begun {
			p.Verify.Renew()
		}
	}); err != nil {
		return err
	}
	if !k.begun {
		if err := p.InPlay(ctx); err != nil {
			return err
		}
		k.begun = true
	}
	// Without events, a write matters only because it can repair a stale head. Finding the written
	// machines then takes all heads, so a large kind leaves them to its sweep.
	if k.KeepsEvents || (k.HasStale() && !c.stored) {
		if err := p.Written(ctx, c.Verified, last, func(pos uint64) error {
			return c.update(ctx, func(p *catalog.Progress) { p.Verified = max(p.Verified, pos) })
		}); err != nil {
			return err
		}
	}
	return c.continueSweep(ctx, p)
}
