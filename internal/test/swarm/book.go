package swarm

import (
	"fmt"
	"slices"

	sp "github.com/liap-tui/savepoint"
)

// A book holds the results of a projection: a row for each record or loss that it was told about.
type book struct {
	Rows      []row
	Position  string // from DB.PositionText
	LastBatch int    // the number of rows in the latest posting
}

// A row is a projection's result for one record.
type row struct {
	Kind     int
	ID       string
	Seq, Pos uint64
	Time     int64
	Fate     fate
	Gold     int64 // what the record adds to the gold of its game
	Full     bool  // Gold replaces the gold, as after an undo
}

// A fate describes how a projection learned of a record.
type fate int

const (
	delivered fate = iota
	setAside       // it could not be decoded
	compacted      // it stands for the other compacted records of its game too
	purged         // it is the last record of a game whose ID is not reported
)

func (r row) game() name   { return name{r.Kind, r.ID} }
func (r row) place() place { return place{r.game(), r.Seq, r.Time} }

func (s *setup) rowOf(r *sp.AnyRecord, f fate) row {
	n := s.nameOf(&r.Meta)
	out := row{Kind: n.Kind, ID: n.ID, Seq: r.Seq, Pos: r.Pos, Time: r.Time.UnixMicro(), Fate: f}
	if mv, ok := moveOf(r.Event); ok && mv.Name == "add" {
		out.Gold = mv.N
	} else if g, ok := s.build().events.replaced(r.Event); ok {
		out.Gold, out.Full = g.Gold, true
	}
	return out
}

// A posting is an atomic change of a book.
type posting struct {
	Rewind   bool // first remove the rows after Common
	Common   uint64
	Rows     []row
	Position string
}

// Apply also makes a posting the event of the machine that holds the tally.
func (p posting) Apply(b *book, _ sp.Meta) error {
	b.post(p)
	return nil
}

// post never changes the existing rows in place, so a copy of a book stays valid.
func (b *book) post(p posting) {
	if p.Rewind {
		b.Rows = slices.DeleteFunc(slices.Clone(b.Rows), func(r row) bool { return r.Pos > p.Common })
	}
	b.Rows, b.Position, b.LastBatch = append(b.Rows, p.Rows...), p.Position, len(p.Rows)
}

// audit returns an error unless a book accounts for every record in the model. An exact book must
// also contain no record twice, and none of a timeline that a restore has abandoned.
func (w *world) audit(b book, exact bool) error {
	rows, lost := map[place]row{}, map[name]bool{}
	for _, r := range b.Rows {
		n, m := r.game(), w.Model[r.game()]
		lost[n] = lost[n] || r.Fate == compacted
		if r.Fate == compacted || r.Fate == purged {
			continue
		}
		// In a burst, a game may be purged and created again at the same time.
		wasPurged := slices.Contains(w.Purged, n)
		if old, twice := rows[r.place()]; twice && exact && (old.Pos == r.Pos || !wasPurged) {
			w.fail("a projection counts a record twice", "%+v", r)
		}
		rows[r.place()] = r
		if exact && !m.hasRecordOf(r) && !wasPurged {
			return fmt.Errorf("it keeps %+v, which is not in the database", r)
		}
	}
	for _, n := range w.Model.names() {
		m := w.Model[n]
		gold, known := newGame().Gold, m.First == 0
		for seq := m.First + 1; seq <= m.seq(); seq++ {
			r, found := rows[m.place(n, seq)]
			reported := lost[n] && seq <= m.MaxBase
			// A restore may bring back records that were purged before the projection had read them.
			reported = reported || (w.Restored && m.record(seq).Tick <= w.Replaced && slices.Contains(w.Purged, n))
			reported = reported || (w.mayPassArchived() && seq <= m.Returned)
			if !found && !reported && !m.record(seq).Unlogged {
				return fmt.Errorf("it lacks record %d of %v", seq, n)
			}
			if r.Full {
				gold, known = 0, true
			}
			gold, known = gold+r.Gold, known && found && r.Fate == delivered
		}
		if want := m.last().State.Gold; known && !w.keeps(n) && gold != want {
			return fmt.Errorf("its total for %v is %d, want %d", n, gold, want)
		}
	}
	for _, last := range w.projections.purgedUnread {
		if !slices.ContainsFunc(b.Rows, func(r row) bool {
			reported := r.Fate == purged && r.Kind == last.name.Kind && r.Seq == last.seq
			return reported || (r.game() == last.name && r.Seq == last.seq) || // Run had read it already.
				(r.game() == last.name && r.Fate == compacted)
		}) {
			return fmt.Errorf("it was not told about the purge of %v", last.name)
		}
	}
	return nil
}

// hasRecordOf reports whether a row is for a record of the game, which may be nil.
func (m *machine) hasRecordOf(r row) bool {
	return m != nil && r.Seq > m.First && r.Seq <= m.seq() && m.place(r.game(), r.Seq) == r.place()
}
