package swarm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.etcd.io/bbolt"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/keystore"
)

// opCorrupt corrupts the stored values of the games with one ID, and checks that:
//
//  1. No read returns a wrong state, however old the snapshot in the mirror is.
//  2. If the mirror has a snapshot of the latest record, Load succeeds.
//  3. The other games are unaffected.
//  4. After Recover or a write, the game no longer needs the mirror, and it can be purged.
//  5. A recovery warns that an erasable game has lost its key only if its head is corrupt too.
//
// The model does not describe corrupt games, so the operation ends by purging them or by putting
// the intact file back.
func (w *world) opCorrupt(n name) {
	// With hidden IDs, there is no telling which values belong to which game.
	hit := func(id string) bool { return id == n.ID || w.on("hideids") }
	victims := slices.DeleteFunc(w.Model.names(), func(v name) bool { return !hit(v.ID) })
	if len(victims) == 0 {
		return
	}
	fresh, records, repair := w.chance(2), !w.chance(3), w.chance(2)
	if w.wentBack() && w.on("newfield") { // The model does not know whether a repair drops that field.
		repair = false
	}
	if fresh {
		for _, v := range victims {
			_, seq, refused := w.afterSnapshot(v, false)
			w.snapshot(v, false)
			if refused == nil && seq < w.Model[v].seq() { // During a rollback, a record follows the snapshot.
				fresh = false
			}
		}
	}
	if !records && slices.ContainsFunc(victims, w.needsSnapshot) { // A replay by other rules comes before the mirror.
		fresh = false
	}
	beforeClose := maps.Clone(w.Model)
	w.close()
	if slices.ContainsFunc(victims, func(v name) bool { return w.Model[v].seq() > beforeClose[v].seq() }) {
		fresh = false // After the command rollback, Close may add a record after the snapshot.
	}
	w.copyFile(w.path(), w.file("intact.db"))
	w.log("corrupt the snapshots of %v; their records too: %t", victims, records)
	buckets := []string{"snapshots", "bases"}
	if records {
		buckets = append(buckets, "events")
	}
	w.must("corrupt the file", corruptFile(w.path(), hit, buckets...))
	if records && w.on("erasable") {
		w.checkLostKey(victims[0], hit)
	}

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
	// application. The model can neither repair nor purge the tally or an arena.
	if fresh && repair && !w.on("continuous") && !(w.on("tally") && hit(tallyID)) && !(w.Arenas > 0 && hit("1")) {
		w.repairAndPurge(victims)
	} else {
		w.copyFile(w.file("intact.db"), w.path())
	}
	w.open()
	w.maybeCheckAll()
}

// warnLostKey is part of the warning that a recovery has given an erasable game a new key.
const warnLostKey = "an erasable machine has a new key"

// optionsForCorruption returns options that allow any warning.
func (w *world) optionsForCorruption() *sp.Options {
	o := w.options(anyWarning)
	o.RetainEvery = -1
	return o
}

// checkLostKey also corrupts the heads, in a copy of the file and the key store. Nothing then names
// the key of game n, and a partial recovery must say so if the kind is erasable.
func (w *world) checkLostKey(n name, hit func(id string) bool) {
	w.log("recover %v without its head", n)
	dir := w.file("headless")
	path, keys := filepath.Join(dir, "games.db"), filepath.Join(dir, "keystore")
	w.must("copy the key store", os.CopyFS(keys, os.DirFS(w.file("keystore"))))
	w.copyFile(w.path(), path)
	w.must("corrupt the heads", corruptFile(path, hit, "machines"))

	var err error
	c := newWorld(w.env, handover{setup: w.setup})
	c.On = maps.Clone(w.On)
	delete(c.On, "retiredfield") // Its check counts on the heads.
	c.db, err = sp.Open(path, &sp.Options{
		Encryption: w.keys(), HideIDs: w.on("hideids"), KeyStore: keystore.Dir(keys), Strategy: w.setup.options().Strategy,
		Archive: archive.Dir(filepath.Join(dir, "archive")), RetainEvery: -1, Logger: slog.New(warningHandler{c, []string{anyWarning}}),
	})
	w.must("open a copy without heads", err)
	defer func() { w.must("remove the copy", errors.Join(c.db.Close(), os.RemoveAll(dir))) }()
	s, err := c.register(n.Kind)
	w.must("Register without heads", err)
	_, err = s.Recover(ctx, n.ID, sp.RecoverOptions{Partial: true})
	// Unless the log starts at 0, there may be no state to start from.
	if m := w.Model[n]; (m.Base == 0 && !m.BaseUnknown) || !errors.Is(err, sp.ErrCorrupt) {
		w.must("Recover without a head", err)
	}
	c.expectWarning(warnLostKey, w.Erasable && err == nil)
}

// checkCorrupt reads a corrupt game at every seq.
func (w *world) checkCorrupt(n name, mirrored bool) {
	m, s := w.Model[n], w.stores[n.Kind]
	// The corruption may force a replay by other rules, which nothing is left to contradict.
	asPlayed := func(seq uint64, st *sp.State[game]) {
		if w.needsSnapshot(n) && !m.recorded(seq) && !(mirrored && seq == m.seq()) {
			st.Value.Extra = m.record(seq).State.Extra
		}
	}
	// Only a snapshot confirms the last moves of a minor version that was rolled back.
	withdrawn := !mirrored && w.on("minor") && !w.Updated && m.last().ByUpdate && !m.last().hasState()
	unreadable := func(seq uint64, err error) bool {
		return isAny(err, sp.ErrQuarantined, sp.ErrCorrupt) || (isAny(err, sp.ErrNewer, sp.ErrProgram) && w.cannotReplay(m, m.First)) ||
			(withdrawn && seq == m.seq() && errors.Is(err, sp.ErrProgram) && strings.Contains(err.Error(), "has played its last moves"))
	}
	st, err := s.load(n.ID)
	if (mirrored && m.missing() == nil) || !unreadable(m.seq(), err) {
		w.expect("Load of a corrupt game", m.missing(), err)
	}
	if err == nil {
		asPlayed(m.seq(), &st)
		w.sameState("Load of a corrupt game", n, m.seq(), st)
	}
	for seq := m.First; seq <= m.seq(); seq++ {
		st, err := s.at(n.ID, sp.AtSeq(seq))
		gone := seq < m.Base && isAny(err, sp.ErrCompacted, sp.ErrNoPoint)
		if gone || unreadable(seq, err) || w.unreadable(n, seq, err) {
			continue
		}
		w.must("At of a corrupt game", err)
		if r := m.record(seq); m.Base > 0 && r.maintenance() { // Only the base may know this time.
			st.Updated = time.UnixMicro(r.Active)
		}
		asPlayed(seq, &st)
		w.sameState("At of a corrupt game", n, seq, st)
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
	w.expectWarning(warnLostKey, false)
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

// corruptFile flips a bit in every value that the selected games have in some buckets.
// docs/internals/FORMAT.md describes those.
func corruptFile(path string, selected func(id string) bool, buckets ...string) (err error) {
	db, err := bbolt.Open(path, 0o600, nil)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	err = db.Update(func(tx *bbolt.Tx) error {
		numbers := map[uint64]bool{}
		c := tx.Bucket([]byte("machines")).Cursor()
		for key, head := c.First(); key != nil; key, head = c.Next() {
			id := key[min(len(key), 1+int(key[0])):] // the ID follows the length-prefixed kind
			numbers[format.PeekHeader(head).Number] = selected(string(id))
		}
		for _, bucket := range buckets {
			if err := corruptBucket(tx.Bucket([]byte(bucket)), numbers, bucket == "machines"); err != nil {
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

func corruptBucket(b *bbolt.Bucket, numbers map[uint64]bool, heads bool) error {
	changed := map[string][]byte{}
	c := b.Cursor()
	for key, value := c.First(); key != nil; key, value = c.Next() {
		if (heads && numbers[format.PeekHeader(value).Number]) || (!heads && numbers[binary.BigEndian.Uint64(key)]) {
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
