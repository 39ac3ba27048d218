package registration

import (
	"context"
	"errors"
	"reflect"
	"sync"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
)

// NoteFinal stores the final phases of a kind, so that a release without the kind can tell whether
// any of its machines is in play.
func NoteFinal(db *core.DB, k *core.Kind) {
	// Commands register the kinds of packages keep and document without the application's Final.
	plainDocument := len(k.Final) == 0 && k.StateType == reflect.TypeOf(db.Doc.Wrap(savepoint.Doc{}))
	if k.Untyped() || plainDocument || db.Writable() != nil {
		return
	}
	if err := k.Catalog.StoreFinal(db.Background); err != nil {
		db.Log.Info("cannot record the final phases of a kind, which matter only once it is no longer registered",
			"kind", k.Name, "error", err)
	}
}

// WarnUnregistered logs the unregistered kinds that have machines in the file. It reports those that
// may have machines in play to Stats and Health.
func WarnUnregistered(ctx context.Context, db *core.DB) error {
	all, err := db.KindInfos(ctx)
	if err != nil {
		return err
	}
	var names []string
	for _, k := range all {
		if k.Registered {
			continue
		}
		if db.LeftByRollback(ctx, k.Name) {
			db.Log.Info("the database has machines of a kind that was rolled back",
				"kind", k.Name, "machines", k.Machines)
			continue
		}
		ended := allEnded(ctx, db, &k)
		if !ended {
			names = append(names, k.Name)
		}
		db.Log.Warn("the database has machines of a kind that is not registered: was it renamed without Kind.FormerNames?",
			"path", db.Path, "kind", k.Name, "machines", k.Machines, "may_be_in_play", !ended)
	}
	db.Kinds.ReportUnregistered(names)
	return nil
}

// allEnded reports whether every machine of an unregistered kind is known to be finished or deleted.
func allEnded(ctx context.Context, db *core.DB, k *savepoint.KindInfo) bool {
	final, err := db.Kinds.FindOrStub(k.Name).Catalog.StoredFinal(ctx)
	counted := k.Machines+k.Deleted > 0 // A kind whose note is too new to read has no counts.
	if err != nil || !counted {
		return false
	}
	var finished int64
	for _, phase := range final {
		finished += k.Phases[phase]
	}
	return finished == k.Machines
}

// rejections is attached to a database, so that a rehearsal can say why a kind is not registered.
type rejections struct {
	problems sync.Map // from a kind's name to the Problems of its latest KindError
}

// NoteRejected remembers why a kind was not registered, if err is a *KindError.
func NoteRejected(db *core.DB, kind string, err error) {
	if rejected, ok := errors.AsType[*savepoint.KindError](err); ok {
		core.Attached[rejections](db).problems.Store(kind, rejected.Problems)
	}
}

// Rejected returns the problems for which a kind was last rejected, if it ever was.
func Rejected(db *core.DB, kind string) (problems []string, ok bool) {
	found, _ := core.Attached[rejections](db).problems.Load(kind)
	problems, ok = found.([]string)
	return problems, ok
}
