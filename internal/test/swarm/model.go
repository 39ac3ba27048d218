package swarm

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	sp "github.com/liap-tui/savepoint"
)

// A model holds the games that exist, including deleted ones.
type model map[name]*machine

func (m model) names() []name { return slices.SortedFunc(maps.Keys(m), name.compare) }

// set stores a game, or removes it if g is nil.
func (m model) set(n name, g *machine) {
	m[n] = g
	if g == nil {
		delete(m, n)
	}
}

// A name identifies a game by the number of its kind and its ID.
type name struct {
	Kind int
	ID   string
}

func (n name) String() string               { return fmt.Sprintf("%d/%s", n.Kind, n.ID) }
func (n name) MarshalText() ([]byte, error) { return []byte(n.String()), nil }

func (n *name) UnmarshalText(b []byte) error {
	_, err := fmt.Sscanf(string(b), "%d/%s", &n.Kind, &n.ID)
	return err
}

func (n name) compare(other name) int {
	return cmp.Or(n.Kind-other.Kind, cmp.Compare(n.ID, other.ID))
}

// A machine is the full history of one game, including the records that were compacted. It is not
// changed once it is in a model, so a model can be copied cheaply. A nil machine does not exist.
type machine struct {
	First   uint64   // the seq at which the game began: 0, or the point of a fork
	Records []record // Records[0] holds only the state at First
	Tagged  []uint64 // the seqs of the snapshots with a tag

	Base     uint64 // the log starts after this seq
	MaxBase  uint64 // the highest Base so far
	Returned uint64 // the highest Base that Unarchive has moved back
	Floor    uint64 // the Base that Unarchive restores
	Leftover uint64 // records up to here predate SnapshotOnly, and may be stored even before Base

	Restated uint64 // see world.findRestated

	TakenBack    bool // canceling the Restore that wrote the last record restores the one before it
	Discarded    bool // that Restore has discarded moves, and so has restarted the clock
	BaseUnknown  bool // Base may have moved; it is read from the database at the next start
	FloorUnknown bool // the archive may have lost or gained segments
}

// A record is a record of a game together with everything that holds after it.
type record struct {
	Name    string // "move", "_replaced", "_deleted" or "_marked"
	Reason  string // of a "_replaced" record, and "migrated" for a deletion that Migrate repeats
	Move    move
	Version int
	NamedBy int   // the version whose phase names it may have; see draft.convert
	Time    int64 // in Unix microseconds
	Tick    int   // see handover.Tick
	Actor   string
	Key     string
	Content string // what a retry with Key has to repeat
	KeyLife int    // the life in which Key counts

	Forgotten  string // the Key that the game has dropped while the record was archived
	EndsWrite  bool   // see draft.goBack
	Upgrades   bool   // see draft.upgrade
	Lossy      bool   // Down has dropped the score, which only version NamedBy and later ones read
	ByUpdate   bool   // the update wrote it
	HandsBack  bool   // it has the state for the previous release
	Stripped   bool   // it hands back a state that had lost a registered type in a redaction when it was exported
	Recorded   bool   // it is a move that was stored with its state
	Redacted   bool   // Redact has passed it to the callback
	Foreign    bool   // a release with other rules for its move has met it
	Reinstated bool   // a canceled rollback wrote it
	Repair     bool   // the command set stored its state, with a new padding and stage
	Timer      bool   // a timer appended it
	Joint      bool   // its DB.Update also wrote to another game
	Sides      []name // with Joint, the games that it wrote to
	From       uint64 // of a restored record or a rollback with Restore: the seq whose state it has
	WentBack   bool   // From is set
	Unlogged   bool   // the database never had it as a record: see SnapshotOnly and opExport
	Paused     int64  // of a restored record: the argument of Kind.Resume
	Saved      bool   // it created a revision

	timing
	State      game
	Written    extras // see reading.go
	Deleted    bool
	Life       int // the number of deletions, less those that were reverted
	Revision   uint64
	Mark       uint64   // the seq that the latest error mark names
	Undo, Redo []uint64 // stacks of the seqs that BeforeLast and BeforeUndo resolve to
}

// storedKey returns Meta.Key. An archived record keeps it until its own actor is redacted.
func (r *record) storedKey() string {
	if r.Actor == "" {
		return r.Key
	}
	return cmp.Or(r.Key, r.Forgotten)
}

// maintenance reports whether a record is neither activity nor a move. That includes the deletion
// that a migration repeats.
func (r *record) maintenance() bool { return r.Name == "_marked" || r.Reason == "migrated" }

// hasState reports whether a record stores the state after it.
func (r *record) hasState() bool { return r.Name == "_replaced" || r.Recorded }

// seq returns the latest seq, or 0 if the game does not exist.
func (m *machine) seq() uint64 {
	if m == nil {
		return 0
	}
	return m.First + uint64(len(m.Records)) - 1
}

func (m *machine) record(seq uint64) *record { return &m.Records[seq-m.First] }
func (m *machine) last() *record             { return &m.Records[len(m.Records)-1] }
func (m *machine) tagged(seq uint64) bool    { return slices.Contains(m.Tagged, seq) }

// sortedTags returns the seqs of the tagged snapshots, each of them once.
func (m *machine) sortedTags() []uint64 {
	return slices.Compact(slices.Sorted(slices.Values(m.Tagged)))
}

func (m *machine) clone() *machine {
	c := *m
	c.Records, c.Tagged = slices.Clone(m.Records), slices.Clone(m.Tagged)
	return &c
}

// missing returns the error of a call that needs a live game.
func (m *machine) missing() error {
	switch {
	case m.seq() == 0:
		return sp.ErrNotFound
	case m.last().Deleted:
		return sp.ErrDeleted
	}
	return nil
}

// setBase moves the start of the log.
func (m *machine) setBase(seq uint64) { m.Base, m.MaxBase = seq, max(m.MaxBase, seq) }

// untag forgets the tagged snapshots for which drop returns true.
func (m *machine) untag(drop func(seq uint64) bool) { m.Tagged = slices.DeleteFunc(m.Tagged, drop) }

// hasNewer reports whether a version after the given one wrote record from or a later one.
func (m *machine) hasNewer(version int, from uint64) bool {
	return slices.ContainsFunc(m.Records[from-m.First:], func(r record) bool {
		return r.Version > version
	})
}

// hasOther reports whether a version other than the given one wrote record from or a later one.
func (m *machine) hasOther(version int, from uint64) bool {
	return slices.ContainsFunc(m.Records[from-m.First:], func(r record) bool {
		return r.Version != version
	})
}

// deleteContent is the record.Content of Store.Delete, whose key outlasts the life that it ends.
const deleteContent = "delete"

// keyed returns the seq after an earlier write with a key, or 0 if there was none.
func (m *machine) keyed(key, actor, content string) (uint64, error) {
	if m == nil || key == "" {
		return 0, nil
	}
	for seq := m.seq(); seq > m.First; seq-- {
		r := m.record(seq)
		retriesDelete := content == deleteContent && r.Content == deleteContent
		if r.Key != key || (r.KeyLife != m.last().Life && !retriesDelete) {
			continue
		}
		if first := m.actorOfKey(seq); r.Content != content || (first != "" && actor != "" && first != actor) {
			return 0, sp.ErrKeyReused
		}
		if seq < m.seq() && m.record(seq+1).EndsWrite {
			seq++
		}
		return seq, nil
	}
	return 0, nil
}

// actorOfKey returns the first actor in the records of the keyed write that ends at seq. A
// redaction may have cleared some of them.
func (m *machine) actorOfKey(seq uint64) (actor string) {
	for last := m.record(seq); seq > m.First; seq-- {
		r := m.record(seq)
		if r.Key != last.Key || r.KeyLife != last.KeyLife {
			break
		}
		actor = cmp.Or(r.Actor, actor)
	}
	return actor
}

// keyedByOther reports whether another version has used a key for content that migrations convert.
// Whether a retry is recognized then depends on whether the record is still in the log.
func (m *machine) keyedByOther(key string, version int) bool {
	return m != nil && slices.ContainsFunc(m.Records, func(r record) bool {
		return r.Key == key && r.Content != "" && r.Version != version && (r.Move.Name == "add" || r.Reason == "saved")
	})
}

// top returns the target of the next undo or redo.
func (m *machine) top(stack []uint64) (uint64, error) {
	if len(stack) == 0 || stack[len(stack)-1] < m.Base {
		return 0, sp.ErrNoPoint
	}
	return stack[len(stack)-1], nil
}

// seqAtTime returns the last record, in the order of seq, that is not later than t.
func (m *machine) seqAtTime(t int64) (uint64, bool) {
	for seq := m.seq(); seq > m.First; seq-- {
		if m.record(seq).Time <= t {
			return seq, true
		}
	}
	return 0, false
}

// A place identifies a record for the length of a run. It includes the time because a purged game
// starts again at the same seqs.
type place struct {
	name name
	seq  uint64
	time int64
}

func (m *machine) place(n name, seq uint64) place { return place{n, seq, m.record(seq).Time} }
