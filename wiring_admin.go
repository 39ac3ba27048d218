package savepoint

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/admin"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/bridge/unexported"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/codec/edit"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/service/repair"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
	"github.com/liap-tui/savepoint/report"
)

// serveAdmin creates the admin socket if Options.Admin is set. If that fails, as on a full disk, it
// keeps trying in the background.
func (db *DB) serveAdmin() {
	if !db.opt.Admin || db.opt.ReadOnly || db.opt.Engine != nil || db.path == Memory {
		return
	}
	served := admin.Database{
		Engine: db.eng, States: db.statesForAdmin, Stats: db.Stats, Health: db.Health, Backup: db.BackupFile, Extract: db.extract,
		Migrate: db.migrateForAdmin,
		Verify: func(ctx context.Context, kind, id string) (*report.Verify, error) {
			store, err := db.kinds.served(kind)
			if err != nil {
				return nil, err
			}
			return store.Verify(ctx, id)
		},
		Changes: func() (<-chan struct{}, func()) {
			sub := db.notifier.Subscribe("")
			return sub.Signal, func() { db.notifier.Unsubscribe("", sub) }
		},
	}
	unexported.Set[repair.Repairer](&served, bridged{db})
	path := atomicfile.Abs(db.path) // The working directory may change before a retry.
	listen := func() (*admin.Server, error) {
		s, err := admin.Serve(path, served, db.log)
		if !errors.Is(err, ErrUnsupported) {
			db.health.SetSocketError("admin", "the command-line tool cannot inspect the open database", err)
		}
		return s, err
	}
	var err error
	if db.admin, err = listen(); err == nil {
		return
	}
	db.log.Error("cannot create the admin socket: the command-line tool cannot inspect the database while it is open", "path", db.path, "error", err)
	if errors.Is(err, ErrUnsupported) {
		return
	}
	db.tasks.Go("retry the admin socket", func(ctx context.Context) {
		for pace.Rest(ctx, time.Second) == nil {
			if s, err := listen(); err == nil {
				db.log.Info("created the admin socket", "path", db.path)
				<-ctx.Done()
				db.closeAdmin(s)
				return
			}
		}
	})
}

// servedStore is the part of a Store that the admin socket calls. It is an interface because the
// state type of the Store is not known here.
type servedStore interface {
	Verify(ctx context.Context, id string) (*report.Verify, error)
	Migrate(ctx context.Context, o MigrateOptions) (*MigrateReport, error)
}

// migrateForAdmin runs Migrate for a client of the admin socket.
func (db *DB) migrateForAdmin(ctx context.Context, m admin.Migration) (admin.Migrated, error) {
	store, err := db.kinds.served(db.kinds.any(m.Kind).stored)
	if err != nil {
		return admin.Migrated{}, err
	}
	rep, err := store.Migrate(ctx, MigrateOptions{To: V(m.To[0], m.To[1], m.To[2]), AcceptLoss: m.AcceptLoss, Reason: m.Reason, Actor: record.ActorAdmin})
	sent := admin.Migrated{To: [3]uint16{rep.To.Major, rep.To.Minor, rep.To.Patch}, Machines: rep.Machines, Migrated: rep.Migrated, Behind: rep.Behind,
		Reinstated: rep.Reinstated, Lost: rep.Lost, Played: rep.Played}
	for _, failure := range rep.Failed {
		sent.Failed = append(sent.Failed, failure.Error())
	}
	return sent, err
}

// statesForAdmin serves the results of States to a client of the admin socket.
func (db *DB) statesForAdmin(ctx context.Context, kind, id string, m admin.Moment, fn func(admin.State) error) error {
	p := Latest()
	if !m.Time.IsZero() {
		p = AtTime(m.Time)
	} else if m.Set {
		p = AtSeq(m.Seq)
	}
	var stored bridge.Stored
	var failed error
	pass := func(st State[Doc], _ error) bool {
		h := &st.Head
		sent := admin.State{Seq: h.Seq, Pos: h.Pos, Behind: h.Behind, Phase: h.Phase, Version: h.Version.String(), Created: h.Created, Updated: h.Updated, Encoded: stored.State}
		if sent.Head, failed = json.Marshal(h); failed == nil {
			failed = fn(sent)
		}
		return failed == nil
	}
	deleted, err := db.states(ctx, db.kinds.any(kind), id, p, &stored, pass)
	if deleted.Deleted {
		pass(State[Doc]{Head: deleted}, nil)
		return err
	}
	return cmp.Or(failed, err)
}

func (db *DB) closeAdmin(s *admin.Server) {
	if s == nil {
		return
	}
	if err := s.Close(); err != nil {
		db.log.Warn("the admin socket could not be removed: the next start replaces it", "path", db.path, "error", err)
	}
}

// served returns the Store of the kind with the given stored name, for serving requests from the
// admin socket. It returns an error if the kind is not registered.
func (r *kindRegister) served(stored string) (servedStore, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	k := r.byKey[stored]
	if k == nil {
		return nil, fmt.Errorf("%w: the server has not registered kind %.60q", ErrUnsupported, stored)
	}
	return r.byName[k.name].store.(servedStore), nil
}

// Repair executes the repairs of the command-line tool, whether the tool has opened the file or
// has asked a server through the admin socket.
func (b bridged) Repair(ctx context.Context, q repair.Request) (r repair.Result, err error) {
	defer guard("a repair", &err) // An operator's slip must not end the server.
	switch q.Op {
	case repair.RecoverAll:
		return b.db.repairAll(ctx, &q)
	case repair.RollBack:
		r.Prepared, err = b.db.handBack(ctx, &q)
		return r, err
	case repair.NextNotes:
		return repair.Result{Notes: b.db.kinds.nextNotes(), Pending: b.db.pendingRollbacks(ctx)}, nil
	}
	k := b.db.kinds.find(b.db.kinds.any(q.Kind).name)
	if k == nil {
		return r, fmt.Errorf("%w: the server has not registered kind %.60q: try again if it is starting, and otherwise stop it first", ErrUnsupported, q.Kind)
	}
	r, err = b.db.repairMachine(ctx, k, &q)
	r.Conflict = errors.Is(err, edit.ErrChanged) || q.IfSeq != 0 && errors.Is(err, ErrConflict)
	return r, err
}

func (db *DB) repairMachine(ctx context.Context, k *kind, q *repair.Request) (r repair.Result, err error) {
	if q.Writes() || q.Op == repair.Check {
		if err := k.checkRepair(q.Target()); err != nil {
			return r, err
		}
	}
	if db.takenOver(ctx, k, q.ID, q.Seen) {
		return r, errIDTaken
	}
	switch q.Op {
	case repair.Check:
		r.Game = db.storedGame(ctx, k, q.ID)
	case repair.Set:
		if q.DryRun {
			return db.previewSet(ctx, k, q)
		}
		return db.setFields(ctx, k, q)
	case repair.Recover:
		r.Recover, err = db.recoverMachine(ctx, k, q.ID, RecoverOptions{To: repairPoint(q.Point), Partial: q.Partial,
			TakeBack: q.TakeBack, IfSeq: q.IfSeq, DryRun: q.DryRun, Reason: q.Reason, Actor: q.Actor})
	case repair.Fork:
		var h Head
		if h, err = db.fork(ctx, k, q.ID, repairPoint(q.Point), q.NewID, []WriteOption{By(q.Actor), Because(q.Reason)}); err == nil {
			r.Head, err = json.Marshal(&h)
		}
	case repair.Redact:
		if err := db.checkGame(ctx, k, q.ID, q.Game); err != nil {
			return r, err
		}
		err = db.redact(ctx, k, q.ID, redaction{seqs: q.Seqs, fn: func(rec *AnyRecord) error { return clearRecord(rec, &q.Redaction) }})
	case repair.Purge:
		err = db.purgeCompletely(ctx, k, q.ID, q.Game)
	default:
		err = fmt.Errorf("%w: the server does not know the repair %.60q: upgrade it, or stop it first", ErrUnsupported, q.Op)
	}
	return r, err
}

// takenOver reports whether a new game of package keep has taken an ID after record seq, which the
// head does not show. It ignores records that cannot be read, so that corrupt games can be repaired.
func (db *DB) takenOver(ctx context.Context, k *kind, id string, seq uint64) (taken bool) {
	if k.patched == nil || seq == 0 {
		return false
	}
	_, _ = db.logOf(k, id).Walk(ctx, machinelog.Records(seq, engine.All), func(e *machinelog.Entry) error {
		taken = taken || e.Record != nil && slices.Contains(e.Record.Tags, record.TagNewGame)
		return nil
	})
	return taken
}

// checkRepair returns an error if a repair would not reach a game that package keep has in memory.
func (k *kind) checkRepair(id string) error {
	if k.patched == nil || k.patched.CheckRepair == nil {
		return nil
	}
	return k.patched.CheckRepair(id)
}

// repairAll runs RecoverAll, provided that every machine that it would change may be repaired.
func (db *DB) repairAll(ctx context.Context, q *repair.Request) (r repair.Result, err error) {
	kinds, err := db.Kinds(ctx)
	if err != nil {
		return r, err
	}
	for _, k := range kinds {
		if db.kinds.find(k.Name) == nil {
			r.Skipped = append(r.Skipped, k.Name)
		}
	}
	if q.Writes() {
		found, err := db.RecoverAll(ctx, RecoverAllOptions{DryRun: true, Workers: 1})
		if err != nil {
			return r, err
		}
		for _, m := range found.Failed {
			if err := db.kinds.any(m.Kind).checkRepair(m.ID); err != nil {
				return r, err
			}
		}
	}
	// One worker leaves the other processors to the players.
	rep, err := db.RecoverAll(ctx, RecoverAllOptions{Partial: q.Partial, DryRun: q.DryRun, Workers: 1})
	if err == nil {
		r.RecoverAll = *rep
	}
	return r, err
}

func repairPoint(p repair.Point) Point {
	switch {
	case p.BeforeError:
		return BeforeError()
	case !p.Time.IsZero():
		return AtTime(p.Time)
	case p.BySeq:
		return AtSeq(p.Seq)
	}
	return Latest()
}

// clearRecord removes from rec what r specifies.
func clearRecord(rec *AnyRecord, r *repair.Redaction) error {
	if r.Actor {
		rec.Actor, rec.Because, rec.Cause, rec.Correlation, rec.Key, rec.Tags, rec.Error = "", "", "", "", "", nil, ""
	}
	doc, err := codec.Normalize(rec.Event)
	if err != nil {
		return err
	}
	if err := r.Clear(rec.Name, doc); err != nil {
		return err
	}
	b, err := codec.Marshal(doc)
	if err == nil {
		rec.Event, err = unmarshalAs(reflect.TypeOf(rec.Event), b)
	}
	return err
}
