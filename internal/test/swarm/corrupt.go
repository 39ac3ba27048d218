package swarm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"log/slog"
	"slices"
	"time"

	"go.etcd.io/bbolt"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// opCorrupt corrupts the stored values of the games with one ID, and checks that:
//
//  1. No read returns a wrong state, however old the snapshot in the mirror is.
//  2. If the mirror has a snapshot of the latest record, Load succeeds.
//  3. The other games are unaffected.
//  4. After Recover or a write, the game no longer needs the mirror, and it can be purged.
//
// The model does not describe corrupt games, so the operation ends by purging them or by putting
// the intact file back.
func (w *world) opCorrupt(n name) {
	if w.wentBack() && w.on("newfield") { // A repair may drop that field.
		return
	}
	// With hidden IDs, there is no telling which values belong to which game.
	hit := func(id string) bool { return id == n.ID || w.on("hideids") }
	victims := slices.DeleteFunc(w.Model.names(), func(v name) bool { return !hit(v.ID) })
	if len(victims) == 0 || slices.ContainsFunc(victims, w.needsSnapshot) {
		return
	}
	fresh, records, repair := w.chance(2), !w.chance(3), w.chance(2)
	if fresh {
		for _, v := range victims {
			_, seq, refused := w.afterSnapshot(v, false)
			w.snapshot(v, false)
			if refused == nil && seq < w.Model[v].seq() { // During a rollback, a record follows the snapshot.
				fresh = false
			}
		}
	}
	w.close()
	w.copyFile(w.path(), w.file("intact.db"))
	w.log("corrupt the snapshots of %v; their records too: %t", victims, records)
	w.must("corrupt the file", corruptFile(w.path(), hit, records))

	w.inCopy(w.path(), w.optionsForCorruption(), func() {
		for _, g := range w.Model.names() {
			if hit(g.ID) {
				w.checkCorrupt(g, fresh)
			} else {
				w.checkLatest(g)
			}
		}
		if w.db.Stats().Mirrors.Rebuilt > 0 {
			w.use("corrupt")
		}
	})
	// A continuous backup does not expect its file to be edited between two runs of the
	// application.
	if fresh && repair && !w.on("continuous") && !(w.on("tally") && hit(tallyID)) && !(w.Arenas > 0 && hit("1")) {
		w.repairAndPurge(victims)
	} else {
		w.copyFile(w.file("intact.db"), w.path())
	}
	w.open()
	w.maybeCheckAll()
}

func (w *world) optionsForCorruption() *sp.Options {
	o := w.options()
	o.Logger, o.RetainEvery = slog.New(slog.DiscardHandler), -1
	return o
}

// checkCorrupt reads a corrupt game at every seq.
func (w *world) checkCorrupt(n name, mirrored bool) {
	m, s := w.Model[n], w.stores[n.Kind]
	st, err := s.load(n.ID)
	if (mirrored && m.missing() == nil) || !isAny(err, sp.ErrQuarantined, sp.ErrCorrupt) {
		w.expect("Load of a corrupt game", m.missing(), err)
	}
	if err == nil {
		w.sameState("Load of a corrupt game", n, m.seq(), st)
	}
	for seq := m.First; seq <= m.seq(); seq++ {
		if st, err := s.at(n.ID, sp.AtSeq(seq)); err == nil {
			if r := m.record(seq); m.Base > 0 && r.maintenance() { // Only the base may know this time.
				st.Updated = time.UnixMicro(r.Active)
			}
			w.sameState("At of a corrupt game", n, seq, st)
		}
	}
}

// repairAndPurge stores the state of each corrupt game in the file again, reads it without the
// mirror, and purges the game.
func (w *world) repairAndPurge(victims []name) {
	live := slices.DeleteFunc(slices.Clone(victims), func(n name) bool {
		return w.Model[n].missing() != nil
	})
	w.connect(ctx, w.path(), w.optionsForCorruption())
	for _, n := range live {
		if w.chance(2) {
			w.write(w.newAppend(n, move{Name: "add"}, true))
			continue
		}
		w.log("Recover %v", n)
		rep, err := w.stores[n.Kind].Recover(ctx, n.ID, sp.RecoverOptions{})
		w.must("Recover of a corrupt game", err)
		if rep.Restored != 0 {
			d := w.draft(n)
			d.upgradeVersion()
			d.restore(d.stored)
			w.commit(n, d.finish(""))
		}
	}
	w.disconnect()

	o := w.optionsForCorruption()
	o.Mirrors = nil
	w.log("read without the mirror")
	w.inCopy(w.path(), o, func() {
		for _, n := range live {
			w.checkLatest(n)
		}
	})

	w.connect(ctx, w.path(), w.optionsForCorruption())
	for _, n := range victims {
		w.opPurge(n)
	}
	w.disconnect()
}

// corruptFile flips a bit in every snapshot of the selected games, and optionally in all their
// records. docs/internals/FORMAT.md describes the buckets.
func corruptFile(path string, selected func(id string) bool, records bool) (err error) {
	db, err := bbolt.Open(path, 0o600, nil)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	buckets := []string{"snapshots", "bases"}
	if records {
		buckets = append(buckets, "events")
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		numbers := map[uint64]bool{}
		c := tx.Bucket([]byte("machines")).Cursor()
		for key, head := c.First(); key != nil; key, head = c.Next() {
			id := key[min(len(key), 1+int(key[0])):] // the ID follows the length-prefixed kind
			numbers[format.PeekHeader(head).Number] = selected(string(id))
		}
		for _, bucket := range buckets {
			if err := corruptBucket(tx.Bucket([]byte(bucket)), numbers); err != nil {
				return err
			}
		}
		// With page checksums, the entire file would be rejected.
		return tx.Bucket([]byte("counters")).Delete([]byte("sums"))
	})
	if err != nil {
		return err
	}
	return db.Update(func(*bbolt.Tx) error { return nil }) // replaces the other meta page
}

func corruptBucket(b *bbolt.Bucket, numbers map[uint64]bool) error {
	changed := map[string][]byte{}
	c := b.Cursor()
	for key, value := c.First(); key != nil; key, value = c.Next() {
		if numbers[binary.BigEndian.Uint64(key)] {
			value = bytes.Clone(value)
			value[len(value)-1] ^= 0x10
			changed[string(key)] = value
		}
	}
	for key, value := range changed {
		if err := b.Put([]byte(key), value); err != nil {
			return err
		}
	}
	return nil
}
