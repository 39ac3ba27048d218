package savepoint

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/callback"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/contract"
	"github.com/liap-tui/savepoint/internal/record"
)

// Background passes over a large kind (see DB.largeKind) visit the machines that were written since
// a stored position. They cover the other machines with a sweep, which visits a fixed number per
// pass, in the order of their keys, and resumes after a restart. So the work after each start does
// not grow with the age of the file.

// kindProgress is the note that records how far the background passes over a large kind have got.
// If the note is lost, some work is merely repeated.
type kindProgress struct {
	Verified  uint64 // the machines written up to this position have been verified
	Surveyed  uint64 // the version of the kind whose survey is complete
	Corrected correctedUpTo
	Retained  retainedUpTo

	Verify, Crash, Retain sweep
}

// A sweep is the progress of a background task that visits all machines of a kind in key order, a
// limited number in each pass. One round from the first machine to the last is a lap.
type sweep struct {
	Next string // the ID to visit next; empty at the beginning of a lap
	Laps int    // how many more times the sweep must reach the last machine; 0 = finished
}

// renew makes the sweep visit every machine at least once more. A sweep that is in the middle of a
// lap finishes that lap and then makes a complete one.
func (s *sweep) renew() {
	if s.Laps = 1; s.Next != "" {
		s.Laps = 2
	}
}

// sweepSize returns how many machines a sweep visits per pass.
func (db *DB) sweepSize() int64 { return 4 * db.largeKind() }

// readProgress returns the progress of a kind, and its stored form. If the note is corrupt, the
// progress is zero and stored is empty but not nil.
func (db *DB) readProgress(ctx context.Context, k *kind) (p kindProgress, stored []byte, err error) {
	stored, err = db.eng.Note(ctx, record.NoteProgress+k.stored)
	if isCorruptNote(err) || stored != nil && codec.Unmarshal(stored, &p) != nil {
		return kindProgress{}, []byte{}, nil
	}
	return p, stored, err
}

// updateProgress changes the progress of a kind atomically. After a conflict it calls change again.
func (db *DB) updateProgress(ctx context.Context, k *kind, change func(*kindProgress)) error {
	for {
		before, old, err := db.readProgress(ctx, k)
		p := before
		if change(&p); err != nil || p == before {
			return err
		}
		value, err := codec.Marshal(&p)
		if err != nil {
			return err
		}
		if old != nil && len(old) == 0 {
			return db.setNote(ctx, record.NoteProgress+k.stored, value)
		}
		if swapped, err := db.swapNote(ctx, record.NoteProgress+k.stored, old, value); swapped || err != nil {
			return err
		}
	}
}

// continueSweep visits the next sweepSize machines of a sweep, stores its progress, and reports
// whether the sweep has ended. The argument "which" is a function that selects the sweep from the
// kind's progress. visit is called with the IDs, a page at a time.
func (db *DB) continueSweep(ctx context.Context, k *kind, which func(*kindProgress) *sweep, visit func(ids []string) error) (ended bool, err error) {
	page := int(db.largeKind())
	for left := int(db.sweepSize()); ; left -= page {
		p, _, err := db.readProgress(ctx, k)
		s := which(&p)
		if err != nil || s.Laps == 0 || left <= 0 {
			return err == nil && s.Laps == 0, err
		}
		ids, err := db.idsAfter(ctx, k, s.Next, page)
		if s.Next != "" {
			ids = slices.Insert(ids[:min(len(ids), page-1)], 0, s.Next)
		}
		if err == nil {
			err = visit(ids)
		}
		if err == nil {
			err = k.noting.Acquire(ctx, db.callbacks, callback.Library)
		}
		if err != nil {
			return false, err
		}
		last := ""
		if len(ids) > 0 {
			last = ids[len(ids)-1]
		}
		err = db.moveSweep(ctx, k, which, s.Next, last)
		if k.noting.Release(); err != nil {
			return false, err
		}
	}
}

// moveSweep advances a sweep past a range of machines. The arguments from and last are the first
// and the last ID of that range. moveSweep does nothing if the sweep's next ID no longer equals
// from. The caller must hold k.noting, so that the ID of a purged machine is not stored.
func (db *DB) moveSweep(ctx context.Context, k *kind, which func(*kindProgress) *sweep, from, last string) error {
	next, err := db.idsAfter(ctx, k, last, 1)
	if err != nil {
		return err
	}
	return db.updateProgress(ctx, k, func(p *kindProgress) {
		switch s := which(p); {
		case s.Next != from:
		case len(next) == 0:
			*s = sweep{Laps: max(0, s.Laps-1)}
		default:
			s.Next = next[0]
		}
	})
}

func verifySweep(p *kindProgress) *sweep { return &p.Verify }
func crashSweep(p *kindProgress) *sweep  { return &p.Crash }
func retainSweep(p *kindProgress) *sweep { return &p.Retain }

// moveSweepsPast advances each sweep whose next machine is id, which has been purged, so that the
// ID does not remain in the progress note. The caller must hold k.noting.
func (db *DB) moveSweepsPast(ctx context.Context, k *kind, id string) error {
	p, _, err := db.readProgress(ctx, k)
	for _, which := range []func(*kindProgress) *sweep{verifySweep, crashSweep, retainSweep} {
		if which(&p).Next == id {
			err = errors.Join(err, db.moveSweep(ctx, k, which, id, id))
		}
	}
	return err
}

// idsAfter returns up to n IDs that follow the given ID in the engine's order. If that ID is empty,
// it starts with the kind's first machine.
func (db *DB) idsAfter(ctx context.Context, k *kind, after string, n int) (ids []string, err error) {
	if after != "" {
		after = k.keyOf(after)
	}
	err = db.eng.Scan(ctx, k.keyOf(""), after, n, func(key string, _ engine.Head) error {
		_, id, _ := splitKey(key)
		ids = append(ids, id)
		return nil
	})
	return ids, err
}

// lastPosition returns the last position that the engine has assigned, or 0 if it has no feed.
func (db *DB) lastPosition(ctx context.Context) (uint64, error) {
	f, ok := contract.As[engine.Feeder](db.eng)
	if !ok {
		return 0, nil
	}
	h, err := f.History(ctx)
	return h.Last, err
}

// written lists the machines of one kind that were written to within a range of positions.
type written struct {
	ids      []string // sorted
	complete bool     // no record is missing from the range, whatever its kind
}

// writtenBetween reads the feed to find the machines of kind k that have records at positions in
// the range (after, upTo].
func (db *DB) writtenBetween(ctx context.Context, k *kind, after, upTo uint64) (w written, err error) {
	f, ok := contract.As[engine.Feeder](db.eng)
	if !ok || after >= upTo {
		return written{complete: ok && after == upTo}, nil
	}
	prefix, found, records := k.keyOf(""), map[string]bool{}, uint64(0)
	_, err = f.Feed(ctx, after, int(min(upTo-after, 1<<30)), func(r engine.Record) error {
		if r.Pos > upTo {
			return engine.Stop
		}
		records++
		if id, ok := strings.CutPrefix(r.Machine, prefix); ok && !found[id] {
			found[strings.Clone(id)] = true
		}
		return nil
	})
	return written{slices.Sorted(maps.Keys(found)), records == upTo-after}, err
}

// headsOfIDs calls fn with the stored head of each machine in ids that exists. Unlike headsOf, it
// accepts any number of IDs, unsorted and with duplicates.
func (db *DB) headsOfIDs(ctx context.Context, k *kind, ids []string, fn func(key string, stored *engine.Head)) error {
	for page := range slices.Chunk(slices.Compact(slices.Sorted(slices.Values(ids))), listPage) {
		keys := make([]string, len(page))
		for i, id := range page {
			keys[i] = k.keyOf(id)
		}
		if err := db.headsOf(ctx, keys, fn); err != nil {
			return err
		}
	}
	return nil
}

// activeIDs returns the IDs of the machines in play, which background passes visit first. For a
// kind whose machines never finish, it returns none, because every machine would count as in play.
func (db *DB) activeIDs(ctx context.Context, k *kind) (ids []string, err error) {
	if len(k.final) == 0 {
		if s, err := db.playSetOf(ctx, k); s == nil {
			return nil, err
		}
	}
	for h, err := range db.inPlaySoFar(ctx, k) {
		if h.ID == "" {
			return nil, err
		}
		ids = append(ids, h.ID)
	}
	return ids, nil
}

// recentFrom returns the position after which records count as recent: savePlayEvery positions
// before last, the database's last position.
func (db *DB) recentFrom(last uint64) uint64 { return last - min(last, uint64(db.savePlayEvery())) }
