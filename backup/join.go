package backup

import (
	"context"
	"errors"
	"io/fs"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
	"github.com/liap-tui/savepoint/internal/run/parallel"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// Small segments are joined, so that a week's log does not consist of a million objects.
const (
	// joinSpan limits the time between the first and the last change of a batch. It also limits how
	// old a batch may be for its changes to be taken from memory instead of the target. Otherwise
	// joining could keep changes beyond their expiry, or store changes again that a prune has
	// removed.
	joinSpan = time.Hour

	keptBatches = 2 // waiting batches whose changes stay in memory; others are read back
)

var (
	joinAfter       = threshold.New("backup.joinAfter", 64, 2)           // segments that make a batch
	joinBytes       = threshold.New("backup.joinBytes", 4<<20, 1<<10)    // bytes of changes that make a batch
	minJoinSegments = threshold.New("backup.minJoinSegments", 8, 2)      // segments; a shorter run is not worth uploading again
	largeSegment    = threshold.New("backup.largeSegment", 256<<10, 256) // bytes of changes in a segment that is large enough already
	waitingBatches  = threshold.New("backup.waitingBatches", 2000, 1)    // about a day; the segments of further batches stay as they are
)

// A batch is a run of consecutive small segments that will be replaced by one joined segment.
type batch struct {
	parts  []continuous.Segment
	joint  *packed // their changes; nil if they have to be read from the target
	stored bool    // the target contains the joined segment
}

// A joiner merges small segments into larger ones, in a goroutine of its own. It stores the joined
// segment before it deletes the small ones, so the log is always complete. If the process ends
// before all of them are deleted, Prune deletes the rest.
type joiner struct {
	w    *logWriter
	open batch         // used by the writer only
	wake chan struct{} // receives a value when a batch is added

	mu      sync.Mutex
	waiting []*batch

	mayDelete bool // a delete has succeeded
}

func newJoiner(w *logWriter) *joiner { return &joiner{w: w, wake: make(chan struct{}, 1)} }

// add adds a stored segment to the open batch. It does not wait, and does not keep p.
func (j *joiner) add(p *packed) {
	large := len(p.body) >= largeSegment
	if parts := j.open.parts; len(parts) > 0 {
		follows := parts[len(parts)-1].Last+1 == p.First
		tooLate := p.To.Sub(parts[0].From) > joinSpan
		if large || !follows || tooLate {
			j.submit()
		}
	}
	if large {
		return
	}
	b := &j.open
	if b.joint == nil {
		b.joint = new(packed)
	}
	b.parts = append(b.parts, p.Segment)
	b.joint.join(p)
	if len(b.parts) >= joinAfter || len(b.joint.body) >= joinBytes {
		j.submit()
	}
}

// submit closes the open batch, and queues it if it is worth joining.
func (j *joiner) submit() {
	b := j.open
	j.open = batch{}
	if len(b.parts) < minJoinSegments {
		return
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if len(j.waiting) >= keptBatches {
		b.joint = nil
	}
	if len(j.waiting) < waitingBatches {
		j.waiting = append(j.waiting, &b)
	}
	signal(j.wake)
}

// run joins batches until ctx is done. After an error it resumes when the next batch is added, so
// an idle database makes no requests.
func (j *joiner) run(ctx context.Context) {
	warned := false
	for {
		select {
		case <-j.wake:
		case <-ctx.Done():
			return
		}
		err := j.joinAll(ctx, j.w.backup.client.OnFailure(nil))
		switch log := j.w.backup.log; {
		case err == nil || warned || ctx.Err() != nil:
		case errors.Is(err, fs.ErrPermission) || errors.Is(err, errors.ErrUnsupported):
			log.Warn("the continuous backup is complete, but cannot merge its small log segments; allow it to delete objects, or restores will get slower as the segments accumulate", "error", err)
		default:
			log.Warn("merging small log segments of the continuous backup failed; nothing is lost, and it will be retried later", "error", err)
		}
		warned = err != nil
	}
}

// joinAll joins the waiting batches in order, and stops at the first error.
func (j *joiner) joinAll(ctx context.Context, c *continuous.Client) error {
	for {
		j.mu.Lock()
		waiting := j.waiting
		j.mu.Unlock()
		if len(waiting) == 0 {
			return nil
		}
		if err := j.join(ctx, c, waiting[0]); err != nil {
			return err
		}
		j.mu.Lock()
		j.waiting[0] = nil
		j.waiting = j.waiting[1:]
		j.mu.Unlock()
	}
}

// join stores the joined segment of a batch, and deletes its parts.
func (j *joiner) join(ctx context.Context, c *continuous.Client, b *batch) error {
	g := &j.w.g
	if !j.mayDelete { // Deleting a missing object tests for permission, without which joining is pointless.
		if err := c.Delete(ctx, g.Object("log/probe")); err != nil {
			return err
		}
		j.mayDelete = true
	}
	if !b.stored {
		if err := b.load(ctx, c, g); continuous.IsMissing(err) { // A part was pruned, or is corrupt.
			return nil
		} else if err != nil {
			return err
		}
		if err := b.joint.encodeWith(continuous.CodecDeflate); err != nil {
			return err
		}
		if err := c.Put(ctx, g.Object(b.joint.Name()), b.joint.object); err != nil {
			return err
		}
		b.joint = nil
		b.stored = true
		// A listing in progress may have missed the joined segment, so it must still find the
		// parts.
		if pace.Rest(ctx, 8*continuous.DefaultDelay) != nil {
			return context.Cause(ctx)
		}
	}
	return parallel.Each(ctx, continuous.Concurrency, len(b.parts), func(ctx context.Context, i int) error {
		return c.Delete(ctx, g.Object(b.parts[i].Name()))
	})
}

// load reads the changes of a batch from the target, unless they are in memory and recent.
func (b *batch) load(ctx context.Context, c *continuous.Client, g *continuous.Generation) error {
	if b.joint != nil && time.Since(b.parts[0].From) <= joinSpan {
		return nil
	}
	joint := new(packed)
	for i := range b.parts {
		_, changes, err := g.ReadSegment(ctx, c, &b.parts[i])
		if err != nil {
			return err
		}
		for i := range changes {
			joint.add(&changes[i])
		}
	}
	b.joint = joint
	return nil
}
