package registration

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/savepoint"
)

// WarnIfNew is called for a kind k that is new to the database. It logs a warning if the database
// has machines of other kinds that are still not registered after newKindGrace, or at Close. In
// that case, k may be one of those kinds under a mistyped or changed name.
func WarnIfNew(db *core.DB, k *core.Kind) {
	names, err := db.Kinds.StoredNames(db.CommitContext)
	names = slices.DeleteFunc(names, db.Kinds.Has)
	if err != nil || len(names) == 0 || db.Closed.Load() {
		return // WarnUnregistered looks again, and reports an error.
	}
	db.Tasks.Go("look for a mistyped kind", func(ctx context.Context) {
		_ = pace.Rest(ctx, newKindGrace) // Close ends the wait, not the check.
		known := func(name string) bool {
			return db.Kinds.Has(name) || db.LeftByRollback(db.CommitContext, name)
		}
		names = slices.DeleteFunc(names, known)
		if len(names) > 0 {
			db.Log.Warn("a new kind was registered, but the database has machines of unregistered kinds: was the name mistyped, or the kind renamed without Kind.FormerNames?",
				"new", k.Name, "others", names)
		}
	})
}

// newKindGrace is how long WarnIfNew waits for the application to register its other kinds.
const newKindGrace = 5 * time.Second

// WarnUnregistered logs the unregistered kinds that have machines in the file.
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
		} else {
			names = append(names, k.Name)
			db.Log.Warn("the database has machines of a kind that is not registered: was it renamed without Kind.FormerNames?",
				"path", db.Path, "kind", k.Name, "machines", k.Machines)
		}
	}
	db.Kinds.ReportUnregistered(names)
	return nil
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
