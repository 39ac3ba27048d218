package rehearsal

import (
	"context"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/verification"
	"github.com/liap-tui/savepoint/internal/storage/contract"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/threshold"
)

var (
	// movesPerEvent is how many moves of each event type a plan tries to have.
	movesPerEvent = threshold.New("rehearsal.movesPerEvent", 10, 1)
	// searchedRecords is how many records a plan reads to find those moves, and again to reach them.
	searchedRecords = threshold.New("rehearsal.searchedRecords", 200_000, 1)
)

// indexWindow is among how many of the database's latest records the index is searched.
const indexWindow = 20_000_000

// A move is a record that may represent its event type.
type move struct {
	machine  *planned
	seq      uint64
	recorded bool
}

// wantedMoves holds the moves that were found for the event types that need more, by name.
type wantedMoves map[string][]move

// addEventTypes selects earlier moves of the given machines for each event type that has fewer than
// movesPerEvent. The first move of a type is selected whatever it costs.
func (p *plan) addEventTypes(ctx context.Context, machines []*planned, isExtract bool) (err error) {
	found := p.wanted()
	if len(machines) == 0 || len(found) == 0 {
		return nil
	}
	// Other engines may scan for each name, and the records of an erasable kind do not show theirs.
	querier, ok := contract.As[engine.Querier](p.db.SealedEngine())
	if ok && p.db.FileEngine() != nil && !p.kind.Erasable {
		err = p.searchIndex(ctx, querier, found, isExtract)
	} else {
		err = p.searchLogs(ctx, machines, found)
	}
	if stopsPlan(err) {
		return err
	}
	room := searchedRecords
	for _, name := range slices.Sorted(maps.Keys(found)) {
		for _, mv := range found[name] {
			if room <= 0 && p.met[name] > 0 {
				break
			}
			cost, err := p.addEarlier(ctx, name, mv)
			if stopsPlan(err) {
				return err
			}
			room -= cost
		}
	}
	return nil
}

// wanted returns an empty entry for each event type that needs more moves, under each stored name.
func (p *plan) wanted() wantedMoves {
	if !p.kind.ReplaysApply() {
		return nil
	}
	names := slices.Collect(maps.Keys(p.kind.Events))
	for _, hops := range p.kind.Migrations.Hops {
		for _, hop := range hops {
			names = slices.AppendSeq(names, maps.Keys(hop.Events))
		}
	}
	wanted := wantedMoves{}
	for _, name := range names {
		if p.met[name] < movesPerEvent {
			wanted[name] = nil
		}
	}
	return wanted
}

// offer adds record seq of m to found, if its event type needs it and a difference would be a fault.
func (p *plan) offer(found wantedMoves, m *planned, seq uint64, e *record.Envelope) {
	moves, wanted := found[e.Name]
	unselected := m.hasMore && m.base < seq && seq <= m.after
	if wanted && unselected && p.needsMore(found, e.Name) && p.isRunning(e.Version) && e.Reason != record.Redacted {
		found[e.Name] = append(moves, move{m, seq, e.Recorded()})
	}
}

func (p *plan) needsMore(found wantedMoves, name string) bool {
	return p.met[name]+len(found[name]) < movesPerEvent
}

// searchIndex finds the latest moves of each event type with the index of the file.
func (p *plan) searchIndex(ctx context.Context, querier engine.Querier, found wantedMoves, isExtract bool) error {
	last, err := p.db.Catalog.LastPosition(ctx)
	if err != nil {
		return err
	}
	q := engine.Query{Newest: true, Kind: p.kind.Number}
	share := math.MaxInt // An extract is ordered by machine, so the latest moves may be anywhere.
	if !isExtract {
		q.After = last - min(last, indexWindow)
		share = searchedRecords / len(found)
	}
	prefix := p.kind.KeyOf("")
	var env record.Envelope
	for _, name := range slices.Sorted(maps.Keys(found)) {
		q.Name = name
		room := share
		err := querier.Query(ctx, q, func(r engine.Record) error {
			id, ofKind := strings.CutPrefix(r.Machine, prefix)
			m := p.machines[id]
			if ofKind && m != nil && r.Err == nil && env.Parse(r.Bytes, &env) == nil && env.Name == name {
				p.offer(found, m, r.Seq, &env)
			}
			room--
			return core.StopUnless(room > 0 && p.needsMore(found, name))
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// searchLogs finds moves of each event type by reading the logs backward.
func (p *plan) searchLogs(ctx context.Context, machines []*planned, found wantedMoves) error {
	share := max(searchedRecords/len(machines), movesPerMachine)
	room := searchedRecords
	for _, m := range machines {
		if room <= 0 {
			break
		}
		earlier := machinelog.Records(m.base, m.after).Backward(true).Limit(share)
		_, err := m.log.Walk(ctx, earlier, func(e *machinelog.Entry) error {
			room--
			if e.Record == nil {
				return nil
			}
			p.offer(found, m, e.Seq, e.Record)
			return core.StopUnless(p.isRunning(e.Record.Version) && !excusesEarlier(e))
		})
		if stopsPlan(err) {
			return err
		}
	}
	return nil
}

// excusesEarlier reports whether e is a Rebuild or a rollback, which accepts any difference in the
// records before it.
func excusesEarlier(e *machinelog.Entry) bool {
	return e.Record.Reason == record.Rebuilt || e.Record.HandsBack()
}

// addEarlier selects a move of the named event, unless a later record excuses it. It returns how
// many records that has involved.
func (p *plan) addEarlier(ctx context.Context, name string, mv move) (cost int, err error) {
	m := mv.machine
	excusedAt, err := m.log.Last(ctx, machinelog.Records(mv.seq, m.seq), excusesEarlier)
	if err != nil || excusedAt > 0 {
		return int(m.seq - max(excusedAt, mv.seq)), err
	}
	span := verification.Span{After: mv.seq - 1, To: engine.All}
	next := engine.All // the first snapshot that depends on the move
	start, err := span.Snapshots(ctx, m.log, func(e *machinelog.Entry) error {
		if e.Seq >= mv.seq {
			next = e.Seq
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	span.To = next
	if mv.recorded {
		span.To = mv.seq
	}
	m.earlier = append(m.earlier, span)
	p.met[name]++
	return int(m.seq - max(start, m.base)), nil
}
