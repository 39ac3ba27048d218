package maintain

import (
	"log/slog"
	"strings"
	"sync"

	"github.com/liap-tui/savepoint/internal/run/logonce"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/report"
)

// Findings collects what the verification has found, and what loads have found in passing. It is
// safe for concurrent use.
type Findings struct {
	log    *slog.Logger
	logged logonce.Set // diverged machines by key, and kinds that cannot be replayed by name

	mu    sync.Mutex
	stats report.VerifyStats
}

// Stats returns the totals.
func (f *Findings) Stats() report.VerifyStats {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.stats
}

func (f *Findings) count(change func(*report.VerifyStats)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change(&f.stats)
}

// Verified records the report of one machine.
func (f *Findings) Verified(rep *report.Verify) {
	f.count(func(s *report.VerifyStats) {
		s.Machines++
		s.States += int64(rep.States)
	})
	if len(rep.Divergences) > 0 {
		f.Diverged(rep.Kind, rep.ID, rep.Divergences[0])
	}
}

// Diverged records that a machine's replay differs from what is stored. Each machine is logged
// once.
func (f *Findings) Diverged(kind, id string, d report.Divergence) {
	id = strings.Clone(id)
	first := f.logged.First(record.MachineKey(kind, id))
	f.count(func(s *report.VerifyStats) {
		if first {
			s.Diverged++
		}
		s.Kind = kind
		s.ID = id
		s.Seq = d.Seq
	})
	if first {
		f.log.Error("a replay of a machine differs from what is stored: an Apply or Phase was changed, is not deterministic, or depends on the processor; see Store.Verify",
			"kind", kind, "id", id, "record", d.Seq, "difference", d.What)
	}
}

// Unchecked records a replay of a machine's latest state that had no digest to compare with.
func (f *Findings) Unchecked() { f.count(func(s *report.VerifyStats) { s.Unchecked++ }) }

// Corrupt records that a machine cannot be replayed because its stored data is corrupt.
func (f *Findings) Corrupt(kind, id string, err error) {
	f.log.Warn("a machine cannot be replayed because part of its stored history is corrupt: some of its states may be unreadable; see Store.Verify and Store.Recover", "kind", kind, "id", id, "error", err)
}

// Unusable records that the application fails on a machine's intact records. Each kind is logged
// once.
func (f *Findings) Unusable(kind, id string, err error) {
	if f.logged.First(kind) {
		f.log.Error("the application cannot replay a machine of this kind, and possibly others: past states or events cannot be read until the application is fixed", "kind", kind, "id", id, "error", err)
	}
}
