package retainer

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/service/catalog"
	"github.com/liap-tui/savepoint/internal/service/maintain"
	"github.com/liap-tui/savepoint/internal/storage/heads"
	"github.com/liap-tui/savepoint/report"
)

// Preview adds to rep what a PurgeAfter of limit would delete of a kind, which need not have been
// passed to Register. It writes nothing.
func (r *Retainer) Preview(ctx context.Context, c *catalog.Kind, limit time.Duration, machines Machines, rep *report.Expiry) error {
	if err := r.ages.Load(ctx, r.agesEnv()); err != nil {
		return err
	}
	k := &kind{Kind: c, policy: Policy{PurgeAfter: limit}, machines: machines}
	p := &pass{Retainer: r, ctx: ctx, dryRun: true, versionPastGrace: true}
	p.hold.ReadUpTo = engine.All
	if err := p.beginExpiry(k); err != nil {
		return err
	}
	byTime := Cutoff{p.old.pos, r.catalog.Now().Add(-limit).UnixMicro()}
	var page []Candidate
	sweep := maintain.Pass{Catalog: r.catalog, Kind: c, Page: headsPage}
	sweep.Select = func(h *heads.Stored) bool {
		if h.Err != nil && !k.expiry.wasPurging(h.Raw) {
			return false
		}
		page = append(page, p.candidate(k, h))
		return true
	}
	sweep.Visit = func(context.Context, []string) error {
		defer func() { page = nil }()
		for i := range page {
			m := &page[i]
			e, err := p.preview(k, m, byTime)
			if err == nil && e != (report.Expiring{}) {
				var now report.Expiring
				if p.old.pos > 0 {
					now, err = p.preview(k, m, p.old)
				}
				e.Later = e != now // Compare before Kind and ID are set, which now lacks.
				e.Kind = k.Name
				e.ID = m.ID
				rep.Machines = append(rep.Machines, e)
			}
			switch {
			case err == nil, r.env.Gone(err), errors.Is(err, engine.ErrChanged):
			case ctx.Err() != nil, errors.Is(err, ErrArchive):
				return err
			case len(rep.Failed) < maxFailures:
				rep.Failed = append(rep.Failed, fmt.Errorf("%s %.60q: %w", k.Name, m.ID, err))
			}
		}
		return nil
	}
	return sweep.Sweep(ctx, "", nil)
}

func (p *pass) preview(k *kind, m *Candidate, old Cutoff) (report.Expiring, error) {
	n := k.expiry.recall(m, k.KeepsEvents)
	e, err := p.expireOne(k, m, &n, old)
	return report.Expiring{Purged: e.purge != nil, Segments: e.segments, Snapshots: e.snapshots}, err
}
