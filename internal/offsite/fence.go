package offsite

import (
	"context"

	"github.com/liap-tui/savepoint/backup"
)

// pager is the optional method of a backup.Target that lists one page.
type pager interface {
	ListPage(ctx context.Context, prefix, token string) (names []string, next string, err error)
}

// Target returns the location as a target that rejects changes unless [Site.Held] returns nil.
func (s *Site) Target() backup.Target {
	f := fenced{s.target, s}
	if pages, ok := s.target.(pager); ok {
		return struct {
			fenced
			pager
		}{f, pages}
	}
	return f
}

type fenced struct {
	backup.Target
	site *Site
}

func (f fenced) Put(ctx context.Context, name string, data []byte) error {
	if err := f.site.awaitHeld(ctx); err != nil {
		return err
	}
	return f.Target.Put(ctx, name, data)
}

func (f fenced) Delete(ctx context.Context, name string) error {
	if err := f.site.awaitHeld(ctx); err != nil {
		return err
	}
	return f.Target.Delete(ctx, name)
}

// LeaseTerm tells package backup under which term it begins a generation.
func (f fenced) LeaseTerm() (uint64, error) {
	if err := f.site.Held(); err != nil || f.site.lease == nil {
		return 0, err
	}
	term, _ := f.site.lease.state()
	return term, nil
}
