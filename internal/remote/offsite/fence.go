package offsite

import (
	"context"

	"github.com/liap-tui/savepoint/backup"
)

// Target returns the backup location as a backup.Target whose Put and Delete fail unless
// [Site.Held] returns nil.
func (s *Site) Target() backup.Target { return fenced{s.target, s} }

type fenced struct {
	backup.Target
	site *Site
}

func (f fenced) Put(ctx context.Context, name string, data []byte) error {
	if err := f.site.awaitHeld(ctx); err != nil {
		return err
	}
	err := f.Target.Put(ctx, name, data)
	if err == nil {
		f.site.stored.add(name)
	}
	return err
}

func (f fenced) Delete(ctx context.Context, name string) error {
	if err := f.site.awaitHeld(ctx); err != nil {
		return err
	}
	return f.Target.Delete(ctx, name)
}

// LeaseTerm returns the term of the lease, or 0 if no lease is used. Package backup calls it when
// it starts a new generation of the backup. It fails unless [Site.Held] returns nil.
func (f fenced) LeaseTerm() (uint64, error) {
	if err := f.site.Held(); err != nil || f.site.lease == nil {
		return 0, err
	}
	term, _ := f.site.lease.state()
	return term, nil
}

// Emptied returns a channel that receives a value when the lease has disappeared from the location.
// Package backup then checks whether its own objects are gone too.
func (f fenced) Emptied() <-chan struct{} {
	if f.site.lease == nil {
		return nil
	}
	return f.site.lease.emptied
}
