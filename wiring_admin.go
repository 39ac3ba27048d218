package savepoint

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/admin"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/bridge/unexported"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/service/repair"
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
	store, err := db.kinds.served(db.kinds.findOrStub(m.Kind).stored)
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
		sent.Head, failed = json.Marshal(h)
		if failed == nil {
			failed = fn(sent)
		}
		return failed == nil
	}
	deleted, err := db.states(ctx, db.kinds.findOrStub(kind), id, p, &stored, pass)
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
