package catalog

import (
	"context"
	"iter"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/liap-tui/savepoint/internal/storage/heads"
)

// An index mirrors the stored heads of a kind's machines in memory, so that List can search them.
// It is only a hint: the stored head is authoritative.
//
// A kind has at most two indexes. They differ in their scope, and in their source of changes:
//
//	scope                      first filled from        if other processes write
//	all machines (all.go)      a scan                   engine.ChangeTracker
//	those in play (inplay.go)  stored IDs, or a scan    the feed
//
// If only this process writes, the source of changes is its commits; see Catalog.Committed.
//
// Heads enter an index through commit, scan and reread. The owner of the index runs one scan or
// reread at a time, but commits arrive at any time. A head that has been read may therefore be
// older than one that a commit has just delivered. So a commit always wins, and a read is ignored
// if its machine was committed to since the reading began. The opposite order is harmless: if a
// read sees a write before commit is called for it, that call follows and has the last word.
type index struct {
	kind      *Kind
	scope     scope
	search    *heads.Index
	ready     atomic.Bool // it has been filled, and Lists may use it; set by the owner
	abandoned atomic.Bool // it will never be used, so a scan may stop

	scannedTo string // key of the last machine that scan has passed

	mu        sync.Mutex
	committed map[string]bool // IDs committed to since the current reading began; nil if none runs
	missing   []string        // IDs that a List has found in the index but not in the database
}

// A scope selects the machines of an index.
type scope interface {
	// skips reports whether a scan ignores a machine.
	skips(m *heads.Stored) bool
	// admit is called, with index.mu held, for each head that the index accepts as the latest one.
	// It reports whether the machine belongs in the index.
	admit(m *heads.Stored) bool
}

// newIndex returns an empty index. It receives commits as soon as the caller has stored it in k.
func (k *Kind) newIndex(s scope) *index {
	k.catalog.indexed.Store(true)
	return &index{kind: k, scope: s, search: heads.New(k.catalog.Now().UnixMicro())}
}

// commit applies a write of this process, and reports whether it has added a machine to the index.
func (ix *index) commit(m *heads.Stored) (added bool) {
	ix.mu.Lock()
	defer ix.mu.Unlock()
	if ix.committed != nil {
		ix.committed[strings.Clone(m.ID)] = true
	}
	before := ix.search.Len()
	ix.apply(m)
	return ix.search.Len() > before
}

// scan reads the heads of all machines. After an error, the next call continues where this one
// stopped.
func (ix *index) scan(ctx context.Context) error {
	defer ix.beginReading()()
	y := ix.kind.catalog.NewYielder()
	for m, err := range ix.kind.scan(ctx, ix.scannedTo, 0) {
		if err != nil || ix.abandoned.Load() {
			return err
		}
		y.Yield()
		if !ix.scope.skips(m) {
			ix.read(m)
		}
		ix.scannedTo = m.Key
	}
	return nil
}

// reread reads the heads of some machines, and of those that were passed to reportMissing. It
// reports whether any of them does not exist. ids may be unsorted and contain duplicates.
func (ix *index) reread(ctx context.Context, ids []string) (vanished bool, err error) {
	return ix.rereadEach(ctx, ids, func(*heads.Stored) {})
}

// rereadEach is like reread, and also calls fn for each machine. fn must not call the engine.
func (ix *index) rereadEach(ctx context.Context, ids []string, fn func(*heads.Stored)) (vanished bool, err error) {
	defer ix.beginReading()()
	ix.mu.Lock()
	ids, ix.missing = append(ix.missing, ids...), nil
	ix.mu.Unlock()
	slices.Sort(ids)
	y := ix.kind.catalog.NewYielder()
	for page := range slices.Chunk(slices.Compact(ids), listPage) {
		for m, err := range ix.kind.lookup(ctx, page) {
			if err != nil {
				return false, err
			}
			y.Yield()
			ix.read(m)
			fn(m)
			vanished = vanished || m.Missing()
		}
	}
	return vanished, nil
}

// reportMissing makes the next reread check a machine that is in the index but not in the database.
// This is needed only for the purges of other processes, which no source of changes reports.
func (ix *index) reportMissing(id string) {
	if ix.kind.catalog.OthersWrite {
		ix.mu.Lock()
		defer ix.mu.Unlock()
		ix.missing = append(ix.missing, id)
	}
}

// beginReading records which machines are committed to, until end is called.
func (ix *index) beginReading() (end func()) {
	ix.mu.Lock()
	defer ix.mu.Unlock()
	ix.committed = map[string]bool{}
	return func() {
		ix.mu.Lock()
		defer ix.mu.Unlock()
		ix.committed = nil
	}
}

// read applies a head that was read since beginReading, unless a commit may have replaced it.
func (ix *index) read(m *heads.Stored) {
	ix.mu.Lock()
	defer ix.mu.Unlock()
	if !ix.committed[m.ID] {
		ix.apply(m)
	}
}

// apply replaces what the index knows about a machine. ix.mu is held.
func (ix *index) apply(m *heads.Stored) {
	var v headValues
	if m.Err == nil {
		v = ix.kind.valuesOf(m.ID, &m.Head)
	}
	switch {
	case !ix.scope.admit(m):
		ix.search.Remove(m.ID)
	case m.Err != nil:
		ix.search.Doubt(m.ID)
	case (v.noPhase || v.noLabel) && ix.kind.catalog.OthersWrite && ix.ready.Load():
		// Another version has written the head, so its labels or phase must be recomputed. A
		// concurrent List may be doing that for the machine's previous state, and the index would
		// accept the result for the new state.
		ix.search.Doubt(m.ID)
	default:
		h := heads.Head{ID: m.ID, Phase: v.phase, AnyPhase: v.noPhase, Deleted: m.Head.Deleted, Updated: m.Head.Active()}
		h.Finished = ix.kind.Final[m.Head.Phase]
		if ix.kind.Labels {
			h.Labels, h.Unasked = v.labels, v.noLabel
		}
		ix.search.Put(&h)
	}
}

// scan returns the heads of up to limit machines whose keys follow after. A limit of 0 means all.
func (k *Kind) scan(ctx context.Context, after string, limit int) iter.Seq2[*heads.Stored, error] {
	return heads.Scan(ctx, k.catalog.Engine, k.keyOf(""), after, limit)
}

// lookup returns the heads of the machines with the given IDs, which must be sorted and unique.
func (k *Kind) lookup(ctx context.Context, ids []string) iter.Seq2[*heads.Stored, error] {
	keys := make([]string, len(ids))
	for i, id := range ids {
		keys[i] = k.keyOf(id)
	}
	return heads.Lookup(ctx, k.catalog.Engine, keys)
}
