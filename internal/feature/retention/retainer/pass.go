package retainer

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/run/parallel"
	"github.com/liap-tui/savepoint/internal/run/task"
	"github.com/liap-tui/savepoint/internal/service/maintain"
	"github.com/liap-tui/savepoint/internal/service/projection"
	"github.com/liap-tui/savepoint/internal/storage/heads"
	"github.com/liap-tui/savepoint/internal/threshold"
	"github.com/liap-tui/savepoint/report"
)

const (
	placeWait   = 5 * time.Second // how long an interrupted pass may take to store its place
	maxFailures = 100             // how many errors a pass reports and logs
)

var (
	headsPage     = threshold.New("retention.headsPage", 256, 1)               // how many heads are read at a time
	groupMachines = threshold.New("retention.groupMachines", 64, 1)            // how many compactions are pushed together
	groupBytes    = threshold.New[uint64]("retention.groupBytes", 16<<20, 256) // how many bytes of records they may remove
)

// A pass examines all machines once and compacts those that are over a limit.
type pass struct {
	*Retainer
	ctx    context.Context
	gentle bool
	worked time.Time // when the pass started, or rested last
	rep    *report.Retain
	hold   projection.Hold

	kinds []*kind // all that have a limit, in the order in which passes examine them
	kind  *kind   // the one that is being examined
	from  string  // the ID at which the pass has started in that kind; empty for its first machine
	seen  string  // the ID of its last machine that has been examined
	done  string  // the same, but without the machines that wait in group
	top   uint64  // the highest position in any head

	resumed  bool // it continues an interrupted pass
	failures failures

	versionPastGrace bool            // the version of kind has been in use for rollbackGrace
	newlyFinal       map[string]bool // the phases of kind that have only recently become final

	old           Cutoff      // what has reached the PurgeAfter of kind
	expiring      []Candidate // of the current page
	archiveErrors int         // see maxArchiveErrors
	dryRun        bool

	group []planned // they are pushed together
	bytes uint64    // of the records that group removes
}

// planned is a compaction that waits in a pass's group.
type planned struct {
	*Compaction
	rep    *report.Compact // shared by all compactions of the machine
	final  bool            // it archives a finished machine
	queued bool
}

// run performs the pass. Records that no earlier pass has seen start to age from its end.
func (p *pass) run() (err error) {
	p.kinds = p.limitedKinds()
	if p.hold, err = p.env.Projections.BeginHold(p.ctx, p.ages.Now()); err != nil {
		return err
	}
	err = p.examineKinds()
	if short := p.rep.StoppedShort; len(short) > 0 {
		p.catalog.Log.Info("retention keeps some records that are over a limit; DB.Retain lists the machines", "first", short[0])
	}
	ctx := p.ctx
	switch {
	case err == nil:
		p.kind = nil
	case !p.gentle || p.kind == nil || p.catalog.Writable() != nil:
		return err
	case ctx.Err() != nil || p.catalog.Closed(): // Close waits for the background pass.
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), placeWait)
		defer cancel()
	default: // The error may recur at the same machine, so the next pass must not start there.
		p.kind = nil
	}
	p.markAges(ctx)
	placeErr := p.storePlace(ctx)
	agesErr := p.ages.Save(ctx, p.agesEnv())
	holdErr := p.env.Projections.EndHold(ctx, p.hold, p.ages.Now())
	return errors.Join(err, placeErr, agesErr, holdErr)
}

// markAges makes all stored records start to age.
func (p *pass) markAges(ctx context.Context) {
	if len(p.kinds) > 0 {
		last, _ := p.catalog.LastPosition(ctx) // If the engine cannot tell, the heads have to do.
		p.ages.Mark(max(last, p.top), p.ageLimits())
	}
}

// examineKinds examines all machines or, in a gentle pass, those that an interrupted one has left.
func (p *pass) examineKinds() (err error) {
	left := p.kinds
	from := ""
	if p.gentle {
		if left, from, err = unfinishedPass(p.ctx, p.kinds); err != nil {
			return err
		}
	}
	p.worked = time.Now()
	p.resumed = from != ""
	for _, k := range left {
		if err := p.examineKind(k, from); err != nil {
			return err
		}
		from = ""
	}
	return nil
}

// examineKind examines the machines of one kind, page by page. It starts at the ID from, or at the
// first machine if from is empty.
func (p *pass) examineKind(k *kind, from string) error {
	p.kind = k
	p.from = from
	p.seen = ""
	p.done = ""
	p.versionPastGrace = p.isVersionPastGrace(k)
	p.newlyFinal = p.updateFinalPhases(k)
	if err := p.beginExpiry(k); err != nil {
		return err
	}
	page := map[string]overdue{}
	sweep := maintain.Pass{Catalog: p.catalog, Kind: k.Kind, Page: headsPage}
	sweep.Select = func(h *heads.Stored) bool {
		p.rep.Machines++
		p.top = max(p.top, h.Raw.Pos)
		expiring := p.selectExpiring(k, h)
		if h.Err != nil || p.IsSpared(h.Key) {
			return expiring
		}
		d := p.examine(k, h.ID, &h.Head, h.Raw)
		due := d.to > d.base || d.maintained > 0 || d.unmigrated
		if due {
			page[h.ID] = d
		}
		return due || expiring
	}
	sweep.Visit = func(_ context.Context, ids []string) error {
		defer clear(page)
		if err := p.expire(k, page); err != nil {
			return err
		}
		for _, id := range ids {
			if d, due := page[id]; due {
				if err := p.compact(k, d); err != nil {
					return err
				}
			}
			p.seen = id
			if len(p.group) == 0 {
				p.done = id
			}
		}
		return nil
	}
	err := sweep.Sweep(p.ctx, from, func(last string) error {
		p.seen = last
		if len(p.group) > 0 {
			return p.flush()
		}
		p.done = last
		return p.rest(task.Steady)
	})
	if err == nil {
		p.endExpiry(k, from == "")
	}
	return err
}

// compact plans the compactions of one machine and adds them to p.group. It spares the records that
// a projection has not read yet. It flushes the group when the group is full. A machine with many
// records needs several compactions, and the group is also flushed between those.
func (p *pass) compact(k *kind, d overdue) error {
	if d.unmigrated {
		return p.migrate(k, d.id)
	}
	if d.maintained > 0 {
		limit := k.policy.ArchiveAfter
		switch active, err := p.lastActivity(k, d.id); {
		case err != nil:
			return p.reportFailure(k, d.id, err)
		case active <= p.ages.Older(limit):
			d.to = d.maintained
			d.final = true
			d.expired = active > 0 && active <= p.pastGrace(limit)
		case d.to <= d.base:
			return nil
		}
	}
	if d.to == engine.All {
		var err error
		if d.to, d.expired, err = p.lastOver(k, d.id); err != nil || d.to <= d.base {
			return p.reportFailure(k, d.id, err)
		}
	}
	to, err := p.readByAll(k, d)
	if err != nil {
		return p.reportFailure(k, d.id, err)
	}
	if to < d.to {
		p.rep.Waiting++
		d.to = to
		if to <= d.base {
			return nil
		}
	}
	rep := &report.Compact{Kind: k.Name, ID: d.id}
	for n := 0; ; n++ {
		var c *Compaction
		err := parallel.Contain(func() (err error) { // Its replays run application functions.
			c, err = k.machines.Plan(p.ctx, Request{d.id, d.number, d.to, d.expired}, rep)
			return err
		})
		if rep.StoppedShort != "" && len(p.rep.StoppedShort) < maxFailures {
			p.rep.StoppedShort = append(p.rep.StoppedShort, fmt.Sprintf("%s %.60q: %s", k.Name, d.id, rep.StoppedShort))
		}
		if c == nil || err != nil {
			return p.reportFailure(k, d.id, err)
		}
		p.group = append(p.group, planned{Compaction: c, rep: rep, final: d.final && n == 0})
		p.bytes += c.Bytes
		complete := c.To >= d.to
		groupFull := len(p.group) >= groupMachines || p.bytes >= groupBytes
		if !complete || groupFull {
			if err := p.flush(); err != nil {
				return err
			}
		}
		if complete || rep.Base != c.To {
			return nil
		}
	}
}

// flush queues all planned compactions at once, so that they can share a commit, and waits for
// them. If p.gentle is set, it then sleeps for as long as the pass has worked.
func (p *pass) flush() error {
	for i := range p.group {
		c := &p.group[i]
		var err error
		c.queued, err = c.Push(p.ctx)
		if err := p.reportFailure(p.kind, c.rep.ID, err); err != nil {
			p.group = p.group[:i]
			return errors.Join(err, p.waitGroup())
		}
	}
	if err := p.waitGroup(); err != nil {
		return err
	}
	p.done = p.seen
	return p.rest(task.Brisk)
}

// rest makes a gentle pass sleep, so that its work since the last rest takes a share of the time.
// It also stores the ages and the pass's place when that is due, in case the process is killed.
func (p *pass) rest(share task.Share) error {
	if !p.gentle {
		return nil
	}
	if p.ages.UntilSave() <= 0 {
		_ = p.storePlace(p.ctx) // On a full disk, the pass has to go on and make room.
		p.saveAges(p.ctx)
	}
	err := p.catalog.Tasks.Rest(p.ctx, share, p.worked)
	p.worked = time.Now()
	return err
}

// waitGroup waits for the compactions that flush has queued, adds them to the report, and empties
// p.group.
func (p *pass) waitGroup() error {
	var first error
	for _, c := range p.group {
		if !c.queued {
			continue
		}
		before := *c.rep
		err := c.Wait(p.ctx)
		p.count(c, &before, err == nil)
		if err := p.reportFailure(p.kind, c.rep.ID, err); err != nil && first == nil {
			first = err
		}
	}
	p.group = nil
	p.bytes = 0
	return first
}

// count adds a compaction to the pass's report and the statistics. before is a copy of c.rep from
// before the compaction finished, so that only the difference is added.
func (p *pass) count(c planned, before *report.Compact, done bool) {
	records := c.rep.Records - before.Records
	bytes := c.rep.Bytes - before.Bytes
	p.rep.Records += records
	p.rep.Bytes += bytes
	r := p.Retainer
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stats.Records += int64(records)
	r.stats.Bytes += bytes
	if !done {
		return
	}
	p.rep.Compacted++
	r.stats.Machines++
	if c.final {
		p.rep.Archived++
		r.stats.Archived++
	}
}

// reportFailure counts and reports the error for one machine, if any. It returns an error if the
// pass must stop.
func (p *pass) reportFailure(k *kind, id string, err error) error {
	if err == nil || p.env.Gone(err) || errors.Is(err, engine.ErrChanged) {
		return nil // The machine was purged or rewritten concurrently. The next pass looks again.
	}
	if p.ctx.Err() != nil {
		return context.Cause(p.ctx)
	}
	if errors.Is(err, engine.ErrClosed) {
		return err
	}
	if why := p.catalog.Writable(); why != nil {
		return why
	}
	err = fmt.Errorf("%s %.60q: %w", k.Name, id, err)
	p.failures.add(err)
	if len(p.rep.Failed) < maxFailures {
		p.rep.Failed = append(p.rep.Failed, err)
		p.catalog.Log.Warn("retention failed for a machine: its old records may be kept until a later pass", "error", err)
	}
	r := p.Retainer
	r.mu.Lock()
	r.stats.Failed++
	r.stats.Error = err.Error()
	r.mu.Unlock()
	return nil
}
