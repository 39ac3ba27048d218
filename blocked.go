package savepoint

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/record"
)

// This file finds the outages of a running server: the periods in which it is blocked, because it
// cannot store moves. Such an outage begins when the store fails or stalls, and ends when the store
// next accepts a record or a snapshot. While it lasts, the timers that add DB.Downtime do not come
// due. If no player moves either, nothing would end it, so RunTimers stores a snapshot to find out.

// slowCommit is how long a commit may take before the server counts as blocked.
const slowCommit = time.Second

// block begins an outage, unless one is in progress or this process is not a server.
func (db *DB) block() {
	if d := &db.downtime; d.serving.Load() && !d.outages.Blocked() {
		d.outages.Block(db.opt.Now)
	}
}

// unblock ends the outage in progress, if there is one, and stores it in the background.
func (db *DB) unblock() {
	if d := &db.downtime; d.outages.Blocked() && d.outages.Unblock(db.opt.Now) {
		db.tasks.Request(nil, "store the downtime", db.storeDowntime)
	}
}

// blockingCommit wraps the committer's commit function, so that its results begin and end outages.
func (db *DB) blockingCommit(commit func([]engine.Step, []engine.Result) error) func([]engine.Step, []engine.Result) error {
	return func(steps []engine.Step, results []engine.Result) error {
		if !db.downtime.serving.Load() {
			return commit(steps, results)
		}
		watchdog := time.AfterFunc(slowCommit, db.block)
		err := commit(steps, results)
		slow, failed, grew := !watchdog.Stop(), err != nil, false
		for i := range steps {
			if why := results[i].Err; why != nil {
				failed = failed || errors.Is(why, ErrDiskFull) || errors.Is(why, ErrUnavailable)
			} else if err == nil && !grew {
				grew = slices.ContainsFunc(steps[i].Writes, needsSpace)
			}
		}
		switch {
		case grew, slow && !failed:
			db.unblock()
		case failed:
			db.block()
		}
		return err
	}
}

// needsSpace reports whether a full disk would reject w, as it does a move. Deletions and writes
// that change only a head succeed even then.
func needsSpace(w engine.Write) bool {
	return len(w.Events)+len(w.Snapshots) > 0 && !w.Deleted && !w.Purge && w.TrimTo == 0
}

// needsProbe reports whether the timers of k should test if the outage in progress has ended. A
// commit that is running is a test already. A kind of package keep may first call Downtime when a
// deadline passes.
func (db *DB) needsProbe(k *kind) bool {
	d := &db.downtime
	return d.outages.Blocked() && (d.used.Load() || k.patched != nil) && db.committer.since.Load() == 0
}

// probe adds a snapshot to the draft, which needs space like a move but does not change the game.
// If it replaces a snapshot, it keeps that one's reason and tags.
func (d *draft) probe(ctx context.Context) error {
	if err := d.migrate(); err != nil {
		return err
	}
	reason := record.SnapshotInterval
	if d.h.Snapshot == d.seq {
		old, err := d.db.logOf(d.m.kind, d.m.id).Snapshot(ctx, d.seq)
		if errors.Is(err, ErrUnavailable) {
			return err
		}
		if old != nil {
			reason = old.Reason
		}
	}
	return d.replaceSnapshot(ctx, reason, nil)
}
