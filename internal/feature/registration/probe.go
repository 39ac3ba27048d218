package registration

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/service/repair"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/text/distinct"
)

// This file tells the command rollback what the previous release lacks.

// Probe calls register, during which the kinds accept whatever they lack, and returns what that
// was. notes replace the stored notes of their kinds.
func Probe(db *core.DB, notes map[string][]byte, register func() error) (all []repair.PreviousKind, err error) {
	probe := core.Attached[probing](db)
	probe.notes = map[string][]byte{}
	maps.Copy(probe.notes, notes)
	defer func() { probe.notes = nil }()
	if err := register(); err != nil {
		return nil, err
	}
	for _, k := range db.Kinds.All() {
		p := repair.PreviousKind{
			Name:  k.StoredName,
			Final: slices.Sorted(maps.Keys(k.Final)),
			Lacks: k.Fields.Waiver.Needed,
		}
		p.Nil = slices.DeleteFunc(slices.Clone(p.Lacks.Fields), func(name string) bool {
			return isField(k, name)
		})
		p.Agrees = !k.RolledBack && !p.Lacks.PermitsLoss() && agrees(db.Background, db, k)
		p.Replays = k.ReplaysApply()
		p.KeepsEvents = savepoint.KeepsEvents(k.Strategy)
		p.NewerMajor = p.KeepsEvents && hadNewerMajor(k)
		all = append(all, p)
	}
	return all, nil
}

// probing is attached to a database, and tells Check that Probe is running.
type probing struct {
	notes map[string][]byte // not nil during Probe
}

// hadNewerMajor reports whether the kind's note lists a newer major version.
func hadNewerMajor(k *core.Kind) bool {
	newer := func(version uint64) bool { return savepoint.UnpackVersion(version).Major > k.Version.Major }
	return slices.ContainsFunc(k.Fields.Stored, func(s kindnote.Shape) bool {
		return slices.ContainsFunc(s.Versions, newer)
	})
}

// LackedUnused returns, by kind, the events and fields that the registered kinds lack and that
// Register has allowed only because none is stored yet. notes is as for [Probe].
func LackedUnused(ctx context.Context, db *core.DB, notes map[string][]byte) map[string][]string {
	all := map[string][]string{}
	for _, k := range db.Kinds.All() {
		n, _, err := kindnote.Read(ctx, db.Engine, k.StoredName)
		if next := notes[k.StoredName]; next != nil {
			n, err = kindnote.Parse(next)
		}
		if err != nil { // Register has read the note.
			continue
		}
		var lacked []string
		for _, name := range slices.Sorted(maps.Keys(n.Events)) {
			if k.Events[name] == nil && !hasOutgrown(k, name, n.Last[name]) && !k.Fields.Waiver.LacksEvent(name) {
				lacked = append(lacked, fmt.Sprintf("the event %q", name))
			}
		}
		for _, s := range n.Shapes {
			for _, version := range s.Versions {
				s.Versions = []uint64{version}
				unreadableGraph := s.Event == record.GraphShape && (k.Patched == nil || s.Text == core.UnknownGraph)
				if notes[k.StoredName] == nil || unreadableGraph {
					continue
				}
				for _, field := range goneSince(k, s) {
					lacked = distinct.Append(lacked, cmp.Or(field, "a type"))
				}
			}
		}
		if notes[k.StoredName] != nil && n.Version > k.PackedVersion && !k.RolledBack {
			lacked = append(lacked, "version "+savepoint.UnpackVersion(n.Version).String())
		}
		if len(lacked) > 0 {
			all[k.Name] = lacked
		}
	}
	return all
}

// NextNotes returns the notes that will be stored before the next write to their kinds. A rollback
// is such a write, so its consent has to cover them.
func NextNotes(db *core.DB) map[string][]byte {
	notes := map[string][]byte{}
	for _, k := range db.Kinds.All() {
		if b := db.Kinds.Unnoted.Encoded(k.Number); b != nil {
			notes[k.StoredName] = b
		}
	}
	return notes
}
