package savepoint

import (
	"context"
	"errors"
	"strings"
	"sync"

	"github.com/liap-tui/savepoint/internal/record"
)

// phaseKnown reports whether a stored head contains the phase that Load would report. Otherwise
// the machine has not been migrated yet, and a migration may rename its phase.
func phaseKnown(k *kind, h *record.Head) bool {
	return !k.upcasts(h.Version) || h.Deleted || k.untyped() || !k.phases && h.Phase == ""
}

// upcastPhases caches the phases of unmigrated machines, so that List rebuilds each only once.
type upcastPhases struct {
	mu   sync.Mutex
	byID map[string]upcastPhase
}

// An upcastPhase is the phase after the records with the given digest.
type upcastPhase struct {
	digest record.Digest
	phase  string
}

func (p *upcastPhases) get(id string, digest record.Digest) (phase string, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	known, ok := p.byID[id]
	return known.phase, ok && known.digest == digest
}

func (p *upcastPhases) set(id string, digest record.Digest, phase string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.byID == nil {
		p.byID = map[string]upcastPhase{}
	}
	p.byID[strings.Clone(id)] = upcastPhase{digest, phase}
}

// upcastHead returns the head that Load would return for an unmigrated machine, which it rebuilds
// outside the cache. If the machine cannot be loaded, it returns stored.
func (db *DB) upcastHead(ctx context.Context, k *kind, stored Head) (Head, error) {
	r, err := db.reach(ctx, k, stored.ID, Latest())
	if unreadable(err) || errors.Is(err, ErrNotFound) {
		return stored, nil
	} else if err != nil {
		return stored, err
	}
	h := publicHead(k, stored.ID, r.seq, &r.head)
	h.Pos = r.pos
	if !phaseKnown(k, &r.head) {
		db.renamePhase(k, &h, &r.st)
		k.upcastPhases.set(h.ID, r.head.Digest, h.Phase)
	}
	return h, nil
}
