package rehearsal

import (
	"cmp"
	"context"
	"errors"
	"runtime"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/verification"
	"github.com/liap-tui/savepoint/internal/run/parallel"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// The bounds of the latest moves that a rehearsal replays.
var (
	movesPerKind    = threshold.New("rehearsal.movesPerKind", 5000, 1)
	movesPerMachine = threshold.New("rehearsal.movesPerMachine", 100, 1)
)

// fewestMoves is the smallest share of movesPerKind that is worth starting a replay for.
const fewestMoves = 10

// A plan selects the moves of one kind that a rehearsal replays and an extract contains. It selects
// only moves of the running minor version:
//
//  1. The machines that were played last share movesPerKind, and each gets its latest moves.
//  2. An event type that is rare among those gets earlier moves; see addEventTypes.
//
// The unrecorded moves that a load replays are not part of the plan, because they are always
// checked. A plan depends on the logs, so that of an extract selects what was copied for it.
type plan struct {
	db       *core.DB
	kind     *core.Kind
	running  uint64 // the latest version that has played a machine
	machines map[string]*planned
	met      map[string]int // the selected moves, by the name of their event
}

// A planned is a machine in a plan.
type planned struct {
	log     core.StoredLog
	seq     uint64
	base    uint64
	updated int64
	version uint64
	inPlay  bool

	after   uint64              // the records after this one are its latest moves
	hasMore bool                // the running version may have played earlier moves too
	earlier []verification.Span // around the moves of rare event types
}

// workers returns how many machines a rehearsal handles concurrently.
func workers() int { return max(1, runtime.GOMAXPROCS(0)/2) }

// newPlan selects moves of the machines with the given IDs. isExtract says whether db is an extract.
func newPlan(ctx context.Context, db *core.DB, k *core.Kind, ids []string, isExtract bool) (*plan, error) {
	p := &plan{db: db, kind: k, machines: map[string]*planned{}, met: map[string]int{}}
	if !savepoint.KeepsEvents(k.Strategy) {
		return p, nil
	}
	if err := p.readHeads(ctx, ids); err != nil {
		return nil, err
	}
	var played []*planned // by the running version, the latest first
	for _, id := range ids {
		if m := p.machines[id]; m != nil && m.inPlay && p.isRunning(m.version) {
			m.hasMore = m.seq > m.base
			played = append(played, m)
		}
	}
	slices.SortStableFunc(played, func(a, b *planned) int { return cmp.Compare(b.updated, a.updated) })
	room := movesPerKind
	for _, m := range played {
		if room <= 0 {
			break
		}
		share := max(movesPerKind/len(played), fewestMoves)
		cost, err := p.addLatest(ctx, m, min(share, movesPerMachine, room))
		if stopsPlan(err) {
			return nil, err
		}
		room -= cost
	}
	played = slices.DeleteFunc(played, func(m *planned) bool { return !m.hasMore })
	return p, p.addEventTypes(ctx, played, isExtract)
}

// stopsPlan reports whether err concerns more than one machine. The other errors show again when
// that machine is loaded or replayed.
func stopsPlan(err error) bool {
	concernsMachine := core.IsUnreadable(err) || errors.Is(err, engine.ErrDamaged)
	concurrentChange := errors.Is(err, savepoint.ErrNotFound) || errors.Is(err, engine.ErrChanged)
	return err != nil && !concernsMachine && !concurrentChange
}

// readHeads adds the machines to the plan, without any moves.
func (p *plan) readHeads(ctx context.Context, ids []string) error {
	keyFailures := 0
	err := parallel.Do(ctx, workers(), len(ids), func(i int) (*planned, error) {
		log := p.db.LogOf(p.kind, ids[i])
		stored, h, err := log.ReadHead(ctx)
		return newPlanned(log, stored.Seq, &h), err
	}, func(i int, m *planned, err error) error {
		switch {
		case err == nil:
			p.machines[ids[i]] = m
			p.running = max(p.running, m.version)
		case core.IsKeyStoreFailure(err):
			keyFailures++
			return core.StopUnless(keyFailures == 1) // Each further machine might wait for a timeout.
		case stopsPlan(err):
			return err
		}
		return nil
	})
	if errors.Is(err, engine.Stop) {
		return nil
	}
	return err
}

func newPlanned(log core.StoredLog, seq uint64, h *record.Head) *planned {
	return &planned{
		log:     log,
		seq:     seq,
		base:    h.Base,
		updated: h.Updated,
		version: h.Version,
		inPlay:  !h.Deleted && !log.Kind.Final[h.Phase],
		after:   seq,
	}
}

// isRunning reports whether version has the rules of the running release, or of this one. The moves
// of any other version may differ, so replaying them would prove nothing.
func (p *plan) isRunning(version uint64) bool {
	v := savepoint.UnpackVersion(version)
	running := savepoint.UnpackVersion(p.running)
	sameMinor := v.Major == running.Major && v.Minor == running.Minor
	return sameMinor || version > p.running || p.kind.SameRules(version)
}

// addLatest selects up to n of the latest moves of m. It returns how many records their replay
// takes, which are more if it has to start at a snapshot.
func (p *plan) addLatest(ctx context.Context, m *planned, n int) (cost int, err error) {
	startIsRecorded := false
	m.hasMore = false
	_, err = m.log.Walk(ctx, machinelog.Records(m.base, m.seq).Backward(true), func(e *machinelog.Entry) error {
		if e.Record == nil || e.Seq != m.after {
			m.hasMore = true // In an extract, the moves of rare events lie before a gap.
			return engine.Stop
		}
		m.hasMore = p.isRunning(e.Record.Version)
		if !m.hasMore || cost == n {
			startIsRecorded = e.Record.Recorded()
			return engine.Stop
		}
		p.met[e.Record.Name]++
		m.after--
		m.hasMore = m.after > m.base
		cost++
		return nil
	})
	if err != nil || startIsRecorded || cost == 0 {
		return cost, err
	}
	span := verification.Span{After: m.after, To: m.after}
	start, err := span.Snapshots(ctx, m.log, func(*machinelog.Entry) error { return nil })
	return int(m.seq - max(start, m.base)), err
}

// spansOf returns the selected parts of a machine's log, in order. The last one ends at engine.All,
// and may be empty. The result is the entire log if the plan could not read the machine's head.
func (p *plan) spansOf(id string) []verification.Span {
	m := p.machines[id]
	if m == nil {
		return []verification.Span{{To: engine.All}}
	}
	return withLatest(m.earlier, m.after)
}

// spansOfFinished is like spansOf for a machine of the sample, which is outside movesPerKind.
func (p *plan) spansOfFinished(ctx context.Context, s *sampled) ([]verification.Span, error) {
	m := newPlanned(p.db.LogOf(p.kind, s.id), s.stored.Seq, &s.head)
	_, err := p.addLatest(ctx, m, movesPerMachine)
	return withLatest(nil, m.after), err
}

// withLatest returns spans together with the records after a seq, in order and without overlaps.
func withLatest(spans []verification.Span, after uint64) (merged []verification.Span) {
	spans = append(slices.Clone(spans), verification.Span{After: after, To: engine.All})
	slices.SortFunc(spans, func(a, b verification.Span) int { return cmp.Compare(a.After, b.After) })
	for _, s := range spans {
		if n := len(merged); n > 0 && s.After <= merged[n-1].To {
			merged[n-1].To = max(merged[n-1].To, s.To)
		} else {
			merged = append(merged, s)
		}
	}
	return merged
}
