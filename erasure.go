package savepoint

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/claim"
	"github.com/liap-tui/savepoint/internal/erasure"
	"github.com/liap-tui/savepoint/internal/machinelog"
	"github.com/liap-tui/savepoint/internal/outbox"
	"github.com/liap-tui/savepoint/internal/record"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/report"
)

// Delete marks a machine as deleted, by a record of its own: Load returns ErrDeleted,
// which matches ErrNotFound, while Events, At and Recover still work. A later write
// starts again from New, and seq continues. It is durable on return. The errors are those
// of [Store.Append]; ErrNotFound if there is no such machine.
func (s *Store[S]) Delete(ctx context.Context, id string, opts ...WriteOption) (Head, error) {
	return s.db.delete(ctx, s.kind, id, opts)
}

func (db *DB) delete(ctx context.Context, k *kind, id string, opts []WriteOption) (Head, error) {
	return waitForWrite(ctx, func() *Ack {
		o := newWriteOptions(opts)
		return db.write(ctx, request{k.at(id), opDelete, o}, (*draft).delete)
	})
}

// Purge removes a machine completely: its records, snapshots and keys. It is durable
// on return. A later write to the id makes a new machine, which starts at seq 1. The
// space is used again, or given back by [DB.Vacuum]; the bytes are readable in the file
// until then, unless Options.VacuumAtPurge is set. A machine in quarantine can be purged.
// Purge returns ErrNotFound if there is no such machine.
//
// The machine also leaves Options.Mirrors and, if that is an archive.Deleter, Options.Archive; if the archive fails, the error
// says so, and Purge can be called again. Backups keep the machine. If its kind is [Kind.Erasable], its key is deleted before anything in the
// file is removed, and nobody can read it in a backup any more; if the key store fails, the error matches keystore.ErrNoKey and the machine stays.
func (s *Store[S]) Purge(ctx context.Context, id string) error {
	return s.db.purgeCompletely(ctx, s.kind, id)
}

func (db *DB) purgeCompletely(ctx context.Context, k *kind, id string) error {
	start := time.Now()
	before := db.historyOf(ctx, k, id)
	err := db.purge(ctx, k, id, start)
	for n := 1; errors.Is(err, ErrConflict) && n < maxConflicts && waitAfterConflict(ctx, n); n++ {
		err = db.purge(ctx, k, id, start) // another process wrote to the machine meanwhile
	}
	if err == nil || errors.Is(err, ErrNotFound) { // an earlier call may have failed after the machine was removed
		err = errors.Join(err, db.purgeOutside(ctx, k, id, before))
	}
	if err != nil {
		return outwardf("purge %s %.60q: %w", k.name, id, err)
	}
	return nil
}

func (db *DB) purge(ctx context.Context, k *kind, id string, start time.Time) error {
	return db.rewrite(ctx, k.at(id), rewriting{
		queue: func(ctx context.Context, m *machine) (*Ack, error) { return db.purgeHeld(ctx, m, start) },
		durable: func(*machine) {
			db.quarantine.remove(k, id)
			k.timers.Clear(id)
		},
	})
}

// purgeHeld queues the removal of a held machine.
func (db *DB) purgeHeld(ctx context.Context, m *machine, start time.Time) (*Ack, error) {
	head, err := db.logAt(m.key).Head(ctx)
	if errors.Is(err, keystore.ErrNoKey) { // what cannot be read can be removed
		err = nil
	}
	if errors.Is(err, engine.ErrDamaged) {
		head.Seq, err = db.logAt(m.key).End(ctx)
	} else if err == nil && head.Number == 0 {
		err = notFoundError(m)
	}
	if err == nil {
		err = db.logPurge(ctx, m)
	}
	if err == nil {
		err = db.forgetInMirrors(ctx, m.key)
	}
	if err == nil && db.erasure != nil {
		err = db.erasure.DeleteKey(ctx, m.key)
	}
	if err != nil {
		return nil, err
	}
	m.forget()
	ack := newAck(opDelete, start)
	ack.head, ack.kind, ack.digest = Head{Kind: m.kind.name, ID: m.id}, m.kind, purgeDigest(head.Number)
	m.newest.Store(ack)
	db.hooks.writeOf(ack, m, nil)
	db.pushWrite(ack, m, engine.Write{Machine: m.key, Expect: head.Seq, Was: head.Token, Purge: true}, 0)
	return ack, nil
}

// purgeOutside removes what is left of a purged machine in the archive, among damaged bytes that were kept, and in free pages of the file.
func (db *DB) purgeOutside(ctx context.Context, k *kind, id string, h *outsideHistory) error {
	if err := errors.Join(db.purgeArchive(ctx, k, id, h), db.forgetMirroredBefore(ctx, k.keyOf(id), h)); err != nil {
		return err
	}
	if err := errors.Join(db.forgetDamagesOf(ctx, k, id), db.forgetPurged(ctx, k, id)); err != nil {
		return err
	}
	if !db.opt.VacuumAtPurge {
		return nil
	}
	return db.vacuumPurged(ctx)
}

// purgeArchive removes the segments of a purged machine that are the database's own.
func (db *DB) purgeArchive(ctx context.Context, k *kind, id string, h *outsideHistory) error {
	again := func(err error) error {
		return fmt.Errorf("the archive still has records of it: call Purge again: %w", err)
	}
	l, ok := db.opt.Archive.(archive.Lister)
	if !ok {
		if a, ok := db.opt.Archive.(archive.Deleter); ok {
			if err := deleteSegments(ctx, a, k.stored, id); err != nil {
				return again(err)
			}
		}
		return nil
	}
	all, err := listSegments(ctx, l, k.stored, id)
	if err != nil {
		return again(err)
	}
	left := 0
	for i := range all {
		switch s := &all[i]; db.owns(s, h) {
		case true:
			if err := deleteSegment(ctx, l, s); err != nil {
				return again(err)
			}
		default:
			if db.mayOwn(s) {
				left++
			}
		}
	}
	if left > 0 {
		return fmt.Errorf("the archive still has %d segments of records under its name: %w", left, db.mayBelongToOthers())
	}
	return nil
}

// owns reports whether the database may delete a segment.
func (db *DB) owns(s *archive.Segment, h *outsideHistory) bool {
	return db.opt.OnlyUser || s.Owner == db.tag() || s.Owner == "" && len(db.claim.Older) == 0 && h.has(s.To, s.Digest)
}

// mayOwn reports whether a segment that the database may not delete could still hold its records,
// because the database that it was copied from, or the first release, stored the segment.
func (db *DB) mayOwn(s *archive.Segment) bool {
	return s.Owner == "" && db.claim.Untagged ||
		slices.ContainsFunc(db.claim.Older, func(tag [4]byte) bool { return s.Owner == hex.EncodeToString(tag[:]) })
}

// tag returns the tag of the database in texts.
func (db *DB) tag() string { return hex.EncodeToString(db.claim.Tag[:]) }

// mayBelongToOthers returns why the database does not delete something outside of its file, nil if it may.
func (db *DB) mayBelongToOthers() error {
	const only = "if no other database needs it, set Options.OnlyUser (OUTSIDE_ONLY_USER=true) and repeat the call"
	switch {
	case db.opt.OnlyUser:
		return nil
	case db.claim.Other != "":
		return fmt.Errorf("this database is a copy, and %s may need it: %s", db.claim.Other, only)
	}
	return fmt.Errorf("it was stored by the first released version, which gave equal names to the machines of all databases: %s", only)
}

// readClaim reads what lies outside of the file and belongs to the database, and notes it if the file is another one than the last time.
func (db *DB) readClaim() {
	if db.opt.KeyStore == nil && db.opt.Archive == nil && len(db.opt.Mirrors) == 0 {
		return
	}
	var place claim.Place
	if db.opt.Engine == nil && db.path != Memory {
		place = claim.PlaceOf(db.path)
	}
	if err := db.noteClaim(place); err != nil {
		db.claim.Other = "another one"
		db.log.Warn("it cannot be noted what belongs to the database outside of its file: what is there already is not deleted", "error", err)
	}
	if db.erasure != nil {
		db.erasure.Belong(erasure.Owner{Tag: db.claim.Tag, Refuses: db.mayBelongToOthers})
	}
}

// claimNewFile notes that a vacuum has made another file the database's. Under another name, or on another host, it would count as a copy otherwise.
func (db *DB) claimNewFile() {
	c, ctx := db.claim, context.Background()
	if c.Place.Path == "" {
		return
	}
	c.Place = claim.PlaceOf(c.Place.Path)
	old, err := db.eng.Note(ctx, noteClaim)
	b, encoded := c.Bytes()
	if err = errors.Join(err, encoded); err == nil {
		_, err = db.eng.SwapNote(ctx, noteClaim, old, b)
	}
	if err != nil {
		db.log.Warn("the vacuumed file counts as a copy if it is moved before its next opening", "path", db.path, "error", err)
	}
}

func (db *DB) noteClaim(place claim.Place) error {
	for { // another process may note it at the same time
		old, err := db.eng.Note(db.background, noteClaim)
		if err != nil {
			return err
		}
		if db.claim, err = claim.Parse(old); err != nil {
			return err
		}
		if db.opt.ReadOnly || !db.claim.MoveTo(place, claim.Taken) {
			return nil
		}
		if old == nil {
			err := db.eng.Scan(db.background, "", "", 1, func(string, engine.Head) error { db.claim.Untagged = true; return nil })
			if err != nil {
				return err
			}
		}
		b, err := db.claim.Bytes()
		if err != nil {
			return err
		}
		if swapped, err := db.eng.SwapNote(db.background, noteClaim, old, b); swapped || err != nil {
			return err
		}
	}
}

// outsideHistory are the digests of a machine's records, which prove what is the machine's own of the things that the first released version has
// stored outside of the file.
type outsideHistory struct{ digests map[uint64]string }

func (h *outsideHistory) has(seq uint64, digest string) bool {
	return h != nil && len(digest) >= 16 && strings.HasPrefix(h.digests[seq], digest)
}

// historyOf returns the digests of a machine's records where things without an owner end, nil if there are none. It is read before the machine is changed.
func (db *DB) historyOf(ctx context.Context, k *kind, id string) *outsideHistory {
	if db.opt.OnlyUser || !db.claim.Untagged {
		return nil
	}
	h := &outsideHistory{map[uint64]string{}}
	for _, v := range db.mirroredBefore(ctx, k.keyOf(id)) {
		h.digests[v.snapshot.Seq] = ""
	}
	if l, ok := db.opt.Archive.(archive.Lister); ok {
		all, _ := listSegments(ctx, l, k.stored, id) // without them less is proven
		for i := range all {
			if all[i].Owner == "" {
				h.digests[all[i].To] = ""
			}
		}
	}
	if len(h.digests) == 0 {
		return nil
	}
	note := func(seq uint64, d record.Digest) {
		if _, wanted := h.digests[seq]; wanted {
			h.digests[seq] = fmt.Sprintf("%x", d)
		}
	}
	u := unarchiver{db: db, kind: k, id: id, rep: &report.Compact{}}
	_, base, err := u.base(ctx)
	if err != nil {
		return h
	}
	var r replay
	r.chainFrom(0, record.Digest{})
	if base != nil {
		r.chainFrom(base.Seq, base.Digest)
		note(base.Seq, base.Digest)
	}
	_ = r.run(ctx, db.logOf(k, id), r.upTo(engine.All).Raw(), func(e *machinelog.Entry) error { // what follows an error is not proven
		err := r.pass(e)
		note(e.Seq, r.chain.At())
		return err
	})
	for base != nil && base.Seq > 0 && db.opt.Archive != nil {
		s, err := u.get(ctx, base)
		base = new(record.Snapshot)
		if err != nil || base.Parse(s.Base, k.keyOf(id)) != nil {
			break
		}
		note(base.Seq, base.Digest)
	}
	return h
}

// mirrored is a value that a mirror has under a name from before the database had its tag.
type mirrored struct {
	in       *outbox.Outbox
	name     string
	snapshot record.Snapshot // zero if it cannot be read
}

// mirroredBefore returns such values of a machine.
func (db *DB) mirroredBefore(ctx context.Context, key string) (all []mirrored) {
	if db.mirrors == nil {
		return nil
	}
	for _, o := range db.mirrors.all {
		for _, name := range db.mirrors.otherNames(key) {
			b, err := o.Get(ctx, name)
			if errors.Is(err, fs.ErrNotExist) {
				continue
			}
			v := mirrored{in: o, name: name}
			if err == nil {
				b, err = db.openSnapshot(ctx, key, b)
			}
			if err == nil {
				_ = v.snapshot.Parse(b, key) // what is damaged is not proven
			}
			all = append(all, v)
		}
	}
	return all
}

// forgetMirroredBefore removes those that are proven to be the database's own.
func (db *DB) forgetMirroredBefore(ctx context.Context, key string, h *outsideHistory) error {
	waiting, cancel := context.WithTimeout(ctx, removalWait)
	defer cancel()
	left := 0
	for _, v := range db.mirroredBefore(ctx, key) {
		s := &v.snapshot
		if !db.opt.OnlyUser && (len(db.claim.Older) > 0 || !h.has(s.Seq, fmt.Sprintf("%x", s.Digest))) {
			left++
		} else if err := v.in.Remove(v.name); err != nil || !v.in.Await(waiting, v.name) {
			return errors.Join(errors.New("a mirror still has a snapshot of it: repair the mirror and repeat the call"), err)
		}
	}
	if left > 0 {
		return fmt.Errorf("mirrors still have snapshots under its name, %d in all: %w", left, db.mayBelongToOthers())
	}
	return nil
}

// forgetDamagesOf removes the damaged bytes of a machine that reading the file has kept.
func (db *DB) forgetDamagesOf(ctx context.Context, k *kind, id string) error {
	store, ok := db.scrubbed()
	if !ok || store.Save == nil {
		return nil
	}
	if err := db.scrub.ForgetMachine(ctx, store, k.stored, id); err != nil {
		return fmt.Errorf("damaged bytes of it are still kept: call DB.ForgetDamages: %w", err)
	}
	return nil
}

// vacuumPurged removes what free pages and the journal of the file still have of removed bytes.
func (db *DB) vacuumPurged(ctx context.Context) error {
	if _, err := db.Vacuum(ctx); err != nil && !errors.Is(err, ErrUnsupported) {
		return fmt.Errorf("free space of the file may still have the old bytes: call DB.Vacuum: %w", err)
	}
	return nil
}

// encryptMachines puts the layer around the engine that encrypts the machines of erasable kinds. Without a key store there is none.
func (db *DB) encryptMachines(path string) {
	if db.opt.KeyStore != nil {
		db.erasure = erasure.New(db.eng, db.opt.KeyStore, db.opt.Engine == nil && path != Memory)
		db.eng = db.erasure
	}
}

// newSalt returns the salt of a record of an erasable machine: without it the digest of the records, which is in each
// token of a head, would confirm a guess of what a short record says.
func newSalt() []byte {
	b := make([]byte, 16)
	rand.Read(b)
	return b
}

// sealSnapshot returns a snapshot as what keeps it outside of the file gets it.
func (db *DB) sealSnapshot(machine string, b []byte) []byte {
	if db.erasure != nil {
		b = db.erasure.SealSnapshot(machine, b)
	}
	return db.outside.SealSnapshot(machine, b)
}

// openSnapshot is the opposite of sealSnapshot.
func (db *DB) openSnapshot(ctx context.Context, machine string, b []byte) ([]byte, error) {
	b, err := db.outside.OpenSnapshot(machine, b)
	if err != nil || db.erasure == nil {
		return b, err
	}
	return db.erasure.OpenSnapshot(ctx, machine, b)
}

// sealSegment returns a segment as the archive gets it.
func (db *DB) sealSegment(s *archive.Segment) *archive.Segment {
	if db.erasure != nil {
		s = db.sealRecords(s)
	}
	if db.opt.PlainArchive {
		return s
	}
	return db.outside.SealSegment(s)
}

// sealRecords encrypts the records of an erasable machine.
func (db *DB) sealRecords(s *archive.Segment) *archive.Segment {
	sealed, key := *s, keyOf(s.Kind, s.ID)
	sealed.Base = db.erasure.SealSnapshot(key, s.Base)
	sealed.Records = make([]archive.Record, len(s.Records))
	for i, r := range s.Records {
		r.Bytes = db.erasure.SealEvent(key, r.Seq, r.Bytes)
		sealed.Records[i] = r
	}
	return &sealed
}

// openSegment decrypts a segment from the archive.
func (db *DB) openSegment(ctx context.Context, s *archive.Segment) (err error) {
	if err := db.outside.OpenSegment(s); err != nil || db.erasure == nil {
		return err
	}
	key := keyOf(s.Kind, s.ID)
	s.Base, err = db.erasure.OpenSnapshot(ctx, key, s.Base)
	for i := range s.Records {
		if r := &s.Records[i]; err == nil {
			r.Bytes, err = db.erasure.OpenEvent(ctx, key, r.Seq, r.Bytes)
		}
	}
	return err
}
