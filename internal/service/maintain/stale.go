package maintain

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/run/task"
	"github.com/liap-tui/savepoint/internal/service/catalog"
	"github.com/liap-tui/savepoint/internal/storage/heads"
	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

const (
	checkAfter     = 5 * time.Second // delay from Start to checkHeads
	recheckAfter   = time.Minute     // delay between two checks of the same stale head
	saveCheckEvery = time.Second

	sampleHeads    = 4096 // heads from which the sample is chosen
	samplePerPhase = 8
	sampleSize     = 64
)

// startHeadCheck schedules checkHeads, unless it is scheduled or running.
func (k *Kind) startHeadCheck() {
	if db := k.of.env.Catalog; !k.IsNew && !db.ReadOnly {
		db.Tasks.Start(task.Task{Name: "check the heads of " + k.Name, Stage: task.BeforeWrites, After: checkAfter, Run: k.checkHeads})
	}
}

// checkHeads looks for stale heads, so that they are noticed even if their machines are not loaded.
// It begins with a sample, which soon reveals a change that affects many machines, and then covers
// the finished machines of older versions. It leaves the rest to the verification.
func (k *Kind) checkHeads(ctx context.Context) error {
	if k.of.env.Verify && k.headsMayBeStale() {
		_ = k.checkSample(ctx) // The verification reports a failing database.
	}
	for {
		if k.recheck.Swap(false) { // An earlier round may have stored its progress in the meantime.
			k.forgetFinishedCheck(ctx)
		}
		if err := k.checkFinished(ctx); err != nil || !k.recheck.Load() {
			return err
		}
	}
}

// headCheck returns a Pass that compares heads with their states. For a stale head it calls stale,
// which returns whether to check the same machine again.
func (k *Kind) headCheck(rest restRule, stale func(id, problem string) (again bool, err error)) *Pass {
	y := k.of.env.Catalog.NewYielder()
	return k.pass(rest, func(ctx context.Context, ids []string) error {
		for len(ids) > 0 {
			y.Yield()
			began, again := time.Now(), false
			problem, err := k.machines.CheckHead(ctx, ids[0])
			if err == nil {
				err = rest(ctx, began)
			}
			if err == nil && problem != "" {
				again, err = stale(ids[0], problem)
			}
			if err != nil {
				return err
			}
			if !again {
				ids = ids[1:]
			}
		}
		return nil
	})
}

// checkSample checks a few machines in each stored phase.
func (k *Kind) checkSample(ctx context.Context) error {
	p := k.headCheck(k.of.within(task.Brisk), func(_, _ string) (bool, error) { return false, nil })
	chosen, perPhase := 0, map[string]int{}
	p.Page, p.Select = sampleHeads, func(h *heads.Stored) bool {
		if chosen == sampleSize || h.Err != nil || perPhase[h.Head.Phase] == samplePerPhase || !k.machines.MayBeStale(h) {
			return false
		}
		chosen++
		perPhase[h.Head.Phase]++
		return true
	}
	return p.Sweep(ctx, "", func(string) error { return engine.Stop })
}

// finishedCheck is the note that records how far checkFinished has got in a large kind.
type finishedCheck struct {
	Version  uint64
	Final    []string // sorted
	Machines int64    // how many there were to check; more means that an older version has run since
	After    bookmark // no head up to this machine is stale
	Done     bool

	// OnlyReopened means that the kind lacked FinalAsStored, so that a machine has passed if it is
	// still finished, whatever its phase and labels are.
	OnlyReopened bool `msgpack:",omitempty"`
}

// A bookmark identifies a machine without its ID, so that a purge need not edit the note.
type bookmark struct {
	Number  uint64
	Created int64
}

var finishedNote = notes.Declare[finishedCheck](notes.Spec{Name: record.NoteFinished, What: "the progress of the check of finished machines", IfCorrupt: notes.Ignore})

// RepeatFinishedCheck makes the check of a kind's finished machines start again, because some may
// have been stored in an older version since it began.
func (m *Maintainer) RepeatFinishedCheck(ctx context.Context, kind *catalog.Kind) {
	for _, k := range m.all() {
		if k.Kind == kind {
			k.recheck.Store(true)
			k.forgetFinishedCheck(ctx)
			k.startHeadCheck()
		}
	}
}

// forgetFinishedCheck discards the progress of checkFinished. That function notices new machines
// only by their number, which purges and migrations offset.
func (k *Kind) forgetFinishedCheck(ctx context.Context) {
	if db := k.of.env.Catalog; db.Writable() == nil {
		_ = finishedNote.Of(k.Stored).Write(ctx, db.Notes, finishedCheck{})
	}
}

// checkFinished checks the heads for which PresumesFinished is true. Its stored progress never moves
// past a stale head, so one is found for as long as any exists, also after a restart.
//
// With FinalAsStored it waits at that head, so that a release that relabels every machine does not
// fill the memory with reports. Otherwise it has failed to migrate the machine, and returns to it
// after the others.
func (k *Kind) checkFinished(ctx context.Context) error {
	db, note := k.of.env.Catalog, finishedNote.Of(k.Stored)
	c, err := note.Read(ctx, db.Notes)
	if err != nil {
		return err
	}
	if c.Version > k.Version { // The newer version has to check the machines that this one finishes.
		k.forgetFinishedCheck(ctx)
	}
	presumed, err := k.CountPresumed(ctx)
	if err != nil || presumed == 0 {
		return err
	}
	if c.Version != k.Version || !slices.Equal(c.Final, k.FinalPhases()) || c.Machines < presumed || c.OnlyReopened == k.FinalAsStored {
		c = finishedCheck{Version: k.Version, Final: k.FinalPhases(), Machines: presumed, OnlyReopened: !k.FinalAsStored}
	}
	if c.Done {
		return nil
	}
	from, err := k.findBookmark(ctx, c.After)
	if err != nil {
		return err
	}

	var missed []string
	var warn sync.Once
	saved := time.Now()
	save := func() {
		if len(missed) == 0 && !k.recheck.Load() && presumed >= db.LargeKind() && db.Writable() == nil {
			_ = note.Write(ctx, db.Notes, c) // Without it, the next process repeats some work.
		}
		saved = time.Now()
	}
	p := k.headCheck(k.of.within(task.Steady), func(id, problem string) (bool, error) {
		if k.FinalAsStored {
			return true, pace.Rest(ctx, recheckAfter)
		}
		warn.Do(func() {
			db.Log.Warn("finished machines that a migration reopens are not in play yet, so timers and lists of the machines in play omit them: the attempt will be repeated",
				"kind", k.Name, "first", id, "problem", problem)
		})
		missed = append(missed, id)
		return false, nil
	})
	p.Select = func(h *heads.Stored) bool {
		if h.Err == nil {
			c.After = bookmarkOf(h) // It is saved only after its page has passed.
		}
		return k.presumed(h)
	}
	if err := p.Sweep(ctx, from, func(string) error {
		if time.Since(saved) >= saveCheckEvery {
			save()
		}
		return nil
	}); err != nil {
		return err
	}
	for len(missed) > 0 && !k.recheck.Load() {
		ids := missed
		missed = nil
		if err := pace.Rest(ctx, recheckAfter); err != nil {
			return err
		}
		if err := p.Visit(ctx, ids); err != nil {
			return err
		}
	}
	c.Done = true
	save()
	return nil
}

func (k *Kind) presumed(h *heads.Stored) bool { return h.Err == nil && k.PresumesFinished(&h.Head) }

func bookmarkOf(h *heads.Stored) bookmark { return bookmark{h.Raw.Number, h.Head.Created} }

// findBookmark returns the ID of the machine that b identifies, or "" if there is none.
func (k *Kind) findBookmark(ctx context.Context, b bookmark) (id string, err error) {
	if b == (bookmark{}) {
		return "", nil
	}
	p := k.pass(k.of.within(task.Steady), func(_ context.Context, ids []string) error {
		id = ids[0]
		return engine.Stop
	})
	p.Select = func(h *heads.Stored) bool { return h.Err == nil && bookmarkOf(h) == b }
	err = p.Sweep(ctx, "", nil)
	return id, err
}

// FirstStaleFinished checks the finished machines of a registered kind with FinalAsStored without
// pauses, up to the first stale head. It returns that machine and a description, or empty strings if
// there is none.
func (m *Maintainer) FirstStaleFinished(ctx context.Context, kind *catalog.Kind) (id, problem string, err error) {
	if !kind.FinalAsStored {
		return "", "", nil
	}
	if presumed, err := kind.CountPresumed(ctx); err != nil || presumed == 0 {
		return "", "", err
	}
	for _, k := range m.all() {
		if k.Kind != kind {
			continue
		}
		p := k.headCheck(noRest, func(staleID, why string) (bool, error) {
			id, problem = staleID, why
			return false, engine.Stop
		})
		p.Select = k.presumed
		err = p.Sweep(ctx, "", nil)
	}
	return id, problem, err
}
