package catalog

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/text/plural"
)

// staleHeads tracks the machines of one kind that are known to have a stale head. A head is stale
// if its stored phase or labels differ from what the kind's Phase or Labels function now returns.
type staleHeads struct {
	count atomic.Int64 // len(byID)

	mu     sync.Mutex
	byID   map[string]Listed
	found  int    // machines ever added to byID
	latest string // describes the last one
}

// Listed is the phase and the labels that a machine's head should contain after record Seq.
type Listed struct {
	Seq    uint64
	Phase  string
	Labels []string // nil if they are unknown
}

// LabelsDiffer reports whether h is known to have other labels than l.
func (l *Listed) LabelsDiffer(k *Kind, h *record.Head) bool {
	return l.Labels != nil && k.LabelsKnown(h) && !slices.Equal(h.Labels, l.Labels)
}

// Problem describes how h differs from l and how to fix that. It returns "" if h is up to date. The
// text is logged, so it quotes no label.
func (l *Listed) Problem(k *Kind, h *record.Head) string {
	var found []string
	remedy := "if Labels was changed, raise the minor version in Kind.Version"
	if h.Phase != l.Phase {
		found = append(found, fmt.Sprintf("the stored phase is %q, but Phase returns %q", h.Phase, l.Phase))
		remedy = "if Phase was changed, raise Kind.Version, add a migration whose Up may return its argument, and call Migrate"
	}
	if l.LabelsDiffer(k, h) {
		found = append(found, "the stored labels differ from those that Labels returns")
	}
	if found == nil {
		return ""
	}
	if k.TrustsOlder(h) {
		remedy = "with Kind.FinalAsStored, a finished machine is listed as it was stored: call Migrate"
	}
	return strings.Join(found, "; ") + ": " + remedy
}

// staleLogged is the number of stale machines that are logged per kind.
const staleLogged = 10

// CompareHead compares a machine's stored head h with want, and updates the list of stale
// machines. It returns a description of the difference, or "" if there is none.
func (k *Kind) CompareHead(ctx context.Context, id string, h *record.Head, want Listed) string {
	problem := want.Problem(k, h)
	if problem == "" {
		k.stale.remove(id, func(l Listed) bool { return l.Seq <= want.Seq })
		return ""
	}
	k.catalog.stale.Store(true)
	if n := k.stale.add(id, want, fmt.Sprintf("%s %q: %s", k.Name, id, problem)); n > 0 && n <= staleLogged {
		k.catalog.Log.Error("a machine's stored phase or labels differ from what Kind.Phase and Kind.Labels now compute: Store.List is stale, and timers and retention may be wrong, for this machine and possibly others of its kind", "kind", k.Name, "id", id, "problem", problem)
	}
	// The machine is not locked, so a write may have replaced h before the entry was added.
	if now, err := k.catalog.head(ctx, k.keyOf(id)); err == nil {
		k.stale.follow(k, id, now.Seq, now.Bytes)
	}
	return problem
}

// HasStale reports whether a machine of the kind is known to have a stale head.
func (k *Kind) HasStale() bool { return k.stale.count.Load() > 0 }

// add records that a machine has a stale head. It returns the number of stale machines found so
// far, or 0 if this machine was already recorded.
func (s *staleHeads) add(id string, want Listed, description string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byID == nil {
		s.byID = map[string]Listed{}
	}
	_, known := s.byID[id]
	s.byID[strings.Clone(id)], s.latest = want, description
	if known {
		return 0
	}
	s.count.Add(1)
	s.found++
	return s.found
}

// remove forgets a stale machine if fixed returns true for its entry.
func (s *staleHeads) remove(id string, fixed func(Listed) bool) {
	if s.count.Load() == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if l, ok := s.byID[id]; ok && fixed(l) {
		delete(s.byID, id)
		s.count.Add(-1)
	}
}

// follow removes a machine from s if its new stored head, at seq, is no longer known to be stale.
// head is empty for a purged machine.
func (s *staleHeads) follow(k *Kind, id string, seq uint64, head []byte) {
	s.remove(id, func(l Listed) bool {
		var h record.Head
		return seq != l.Seq || h.Parse(head, k.keyOf(id)) != nil || l.Problem(k, &h) == ""
	})
}

// StaleMachines returns the number of stale machines, and a description for each affected kind.
func (c *Catalog) StaleMachines() (total int, problems []string) {
	for _, k := range c.all() {
		k.stale.mu.Lock()
		if n := len(k.stale.byID); n > 0 {
			total += n
			problems = append(problems, fmt.Sprintf("List is stale for at least %s, last found for %s", plural.Count(n, "machine"), k.stale.latest))
		}
		k.stale.mu.Unlock()
	}
	slices.Sort(problems)
	return total, problems
}
