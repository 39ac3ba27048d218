package swarm

import (
	"context"
	"errors"

	sp "github.com/liap-tui/savepoint"
)

// opAbandon begins to roll a kind back, and interrupts that after a random number of games, or
// cancels it once it is complete. A child process may also be killed there.
func (w *world) opAbandon(of name) {
	if w.Version == 1 {
		return
	}
	w.flush()
	w.stopObservers()
	to, restore := 1+w.rng.IntN(w.Version-1), w.sometimes("takeback", 2)
	possible := map[name][]*machine{}
	for _, n := range w.Model.names() {
		if n.Kind != of.Kind {
			continue
		}
		d := w.draft(n)
		if restore {
			d.SetAside = d.takeBack(to)
		} else {
			d.migrateDown(to)
			d.SetAside = !w.keeps(n) && d.loseTrail()
		}
		if d.seq() > d.stored {
			back := d.finish("")
			possible[n] = []*machine{w.Model[n], w.reinstated(n, back)}
			w.intend(n, back)
			w.intend(n, possible[n][1])
		}
	}

	last, dies := 1+w.rng.IntN(len(possible)+1), w.chance(2)
	w.log("Migrate of kind %d to %d, restore %t, abandoned after %d games", of.Kind, to, restore, last)
	interrupted, stop := context.WithCancel(ctx)
	defer stop()
	w.lossy.Store(true)
	_, err := w.stores[of.Kind].Migrate(interrupted, sp.MigrateOptions{
		To: schemaVersion(to), Restore: restore, TakeBack: restore, Workers: 1,
		Progress: func(done, _ int) {
			if done == last && dies && w.die != nil {
				w.die()
			}
			if done == last && done < len(possible) {
				stop()
			}
		},
	})
	w.lossy.Store(false)
	if !errors.Is(err, context.Canceled) {
		w.must("Migrate", err)
		w.cancelRollback(of.Kind, possible)
	}
	for _, n := range w.Model.names() {
		if possible[n] != nil {
			w.recognize(n, possible[n])
			w.commit(n, w.Model[n])
			w.use("abandon")
			if rooms, ok := w.stores[n.Kind].(interface{ replacing(string) func() }); ok && restore && w.on("repaired") {
				rooms.replacing(n.ID)() // Kind.Repaired may have loaded the older state, and not yet the final one.
			}
			if restore && w.Model[n].last().Reinstated {
				w.use("takeback")
			}
		}
	}
	w.findBases()
	w.startObservers()
}

// withLoss makes a migration's Down drop the trail during opAbandon, so that there is a value to
// give back.
func (s setup) withLoss(m sp.Migration) sp.Migration {
	if down := m.Down; down != nil && s.lossy != nil {
		m.Down = func(d sp.Doc) (sp.Doc, error) {
			if s.lossy.Load() {
				d["Core"].(map[string]any)["Trail"] = int64(0)
			}
			return down(d)
		}
	}
	return m
}

// loseTrail applies withLoss to the draft's records, and reports whether a live game loses anything.
func (d *draft) loseTrail() (lost bool) {
	for seq := d.stored + 1; seq <= d.seq(); seq++ {
		r := d.record(seq)
		lost = r.State.Core.Trail != 0 && !r.Deleted
		r.State.Core.Trail, r.Lossy = 0, true
	}
	return lost
}

// cancelRollback cancels a complete rollback, which leaves one possible state for each game.
func (w *world) cancelRollback(kind int, possible map[name][]*machine) {
	for _, n := range w.Model.names() {
		if n.Kind != kind {
			continue
		}
		m := w.Model[n]
		if possible[n] != nil {
			m = possible[n][1]
			w.rebuildRolledBack(n)
		}
		d := w.draftOn(n, m)
		if d.migrateUp(); d.seq() > d.stored {
			m = d.finish("")
			w.intend(n, m)
		}
		if m != w.Model[n] {
			possible[n] = []*machine{m}
		}
	}
	w.must("cancel a rollback", migrateStore(w.stores[kind], sp.MigrateOptions{}))
}

// rebuildRolledBack rebuilds a game whose state may be set aside, which must not change it.
func (w *world) rebuildRolledBack(n name) {
	if !w.on("rebuild") || w.snapshotOnly(n) {
		return
	}
	w.log("Rebuild %v", n)
	rep, err := w.stores[n.Kind].Rebuild(ctx, n.ID, sp.RebuildOptions{})
	if !isAny(err, sp.ErrDeleted, sp.ErrNewer) {
		w.must("Rebuild", err)
		w.same("Rebuild: record", n, uint64(0), rep.Rebuilt)
	}
}

// reinstated returns a game as it is once its rollback has been canceled.
func (w *world) reinstated(n name, m *machine) *machine {
	if m == nil || !m.SetAside {
		return m
	}
	d, old := w.draftOn(n, m), m.record(m.seq()-1)
	d.SetAside = false
	r := d.add("_replaced", "migrated")
	r.From, r.WentBack, r.Life, r.Undo, r.Redo = m.seq()-1, true, old.Life, old.Undo, old.Redo
	r.Reinstated = true
	if r.State = old.State; !m.last().Lossy { // TakeBack has restarted the clock.
		w.goBack(r, old, 0, false)
		r.Resumed, r.Postponed = r.Time, max(1, r.Postponed)
	}
	return d.finish("")
}

// playOn writes to games after Migrate has rolled them back to a version, and before that version
// starts.
func (w *world) playOn(version int) {
	w.rolledBackTo = version
	defer func() { w.rolledBackTo = 0 }()
	w.startObservers()
	w.awaitRetention() // It may already be removing the records that Migrate has added.
	writes := []string{"append", "append", "append", "update", "save", "undo", "redo", "across", "delete", "fork", "recover", "mark", "wait"}
	if w.on("copies") {
		writes = append(writes, "copy", "copy")
	}
	for range 10 {
		w.do(op{pick(w.rng, writes), w.randomGame(), w.rng.Uint64()})
	}
	w.flush()
	w.maybeCheckAll()
}

// goBack adds the record that ends each write during a rollback.
func (d *draft) goBack() {
	to := d.w.rolledBackTo
	if to == 0 || d.last().Version <= to || d.last().Deleted {
		return
	}
	r := d.add("_replaced", "migrated")
	r.Version, r.Actor, r.Key, r.EndsWrite = to, "", "", true
	d.w.use("playon")
}
