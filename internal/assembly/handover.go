package assembly

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/rehearsal"
	"github.com/liap-tui/savepoint/internal/feature/rehearsal/extract"
	"github.com/liap-tui/savepoint/internal/run/parallel"
	"github.com/liap-tui/savepoint/internal/run/task"
	"github.com/liap-tui/savepoint/internal/service/catalog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/succession"
)

// A warmStart is the work that a new process has done on an extract while the old process was still
// serving. The database that it opens afterwards uses whatever the file confirms.
type warmStart struct {
	kinds   map[string]*core.Kind // as registered in the extract, with their prepared states
	indexes *catalog.Transfer     // nil if the old process sends none
	advised []string              // see catalog.Catalog.MarkAdvised
}

// preloadAfter is how long after Register the unused prepared states move to the cache, which
// limits their memory from then on. The players have reconnected by that time.
const preloadAfter = 5 * time.Second

// warmUp returns the warmStart of db, which is an extract. indexes delivers what the old process's
// catalog sends, and may be nil. States are prepared only if the rehearsal has passed.
func warmUp(ctx context.Context, db *core.DB, indexes io.Reader, passed bool) *warmStart {
	w := &warmStart{kinds: map[string]*core.Kind{}, advised: db.Catalog.Advised()}
	if m, _ := extract.ReadManifest(ctx, db.Eng); m != nil && passed && !db.Opt.Cache.Off {
		room := db.Cache.Room() / 2
		kinds, _ := db.Kinds.Named(nil) // named fails only for an unknown name.
		for _, k := range kinds {
			if len(m.Unsteady[k.Stored]) > 0 {
				continue
			}
			err := parallel.Contain(func() error { return prepareStates(ctx, db, k, &room) })
			// The next database has to make these findings itself, by loading the machines.
			if err == nil && !k.Mutations.Found.Load() && len(k.Fields.Left()) == 0 {
				w.kinds[k.Stored] = k
			}
		}
	}
	if indexes != nil {
		w.indexes = db.Catalog.Receive(indexes)
		w.indexes.AwaitFilled(ctx)
	}
	return w
}

// prepareStates fills k.prepared with as many machines as fit in *room bytes, and reduces *room.
func prepareStates(ctx context.Context, db *core.DB, k *core.Kind, room *int64) error {
	ids, err := rehearsal.IdsToRehearse(ctx, db, k, false, false)
	if most := db.Opt.Cache.Machines; most > 0 {
		ids = ids[:min(len(ids), most)]
	}
	k.Prepared = new(sync.Map)
	for _, id := range ids {
		if *room <= 0 || ctx.Err() != nil {
			break
		}
		_ = db.Callbacks.Run(func() error { // A machine that fails here is loaded from the file.
			p, err := prepareState(ctx, db, k, id)
			if err == nil && p.Head.Digest != (record.Digest{}) {
				k.Prepared.Store(id, p)
				*room -= core.MachineBytes + codec.MemoryOf(k.Value(p.St)) + int64(cap(p.Enc)) + p.Tail.Size() + core.SizeOfKeys(p.Keys)
			}
			return err
		})
	}
	return err
}

// prepareState rebuilds a machine as a load from the original file would. It skips the snapshot
// that only the extract has, which lacks the idempotency keys.
func prepareState(ctx context.Context, db *core.DB, k *core.Kind, id string) (p core.PreparedState, err error) {
	stored, h, err := db.LogOf(k, id).ReadHead(ctx)
	if err != nil {
		return p, err
	}
	a := core.NewAttempt(db, core.RebuildTarget{Kind: k, ID: id, To: stored.Seq})
	defer a.Free()
	if p.RebuiltState, err = a.FromSnapshotOf(ctx, max(h.Snapshot, h.Base)); err != nil {
		return p, err
	}
	enc, err := k.Encode(k.Value(p.St))
	if err == nil {
		p.Sum, err = core.SumState(k, enc)
	}
	return p, err
}

// inherit takes the warmStart that ctx carries, if any. Open calls it before anything is written.
func inherit(ctx context.Context, db *core.DB) {
	w, _ := succession.WarmStart(ctx).(*warmStart)
	if w == nil {
		return
	}
	db.Kinds.Warm, w.kinds = w.kinds, nil
	db.Catalog.MarkAdvised(w.advised...)
	if w.indexes != nil && db.Report.Clean && db.Catalog.Inherit(ctx, w.indexes, headsSum(db)) {
		db.FileEngine().TrustHeads()
	}
}

// headsSum returns the checksum of the heads in the file, or "" if it is unknown.
func headsSum(db *core.DB) string {
	if file := db.FileEngine(); file != nil {
		return file.HeadsSum()
	}
	return ""
}

// adoptPrepared gives a kind that is being registered the states that were prepared for it.
func adoptPrepared(db *core.DB, k *core.Kind) {
	rehearsed := db.Kinds.Warm[k.Stored]
	delete(db.Kinds.Warm, k.Stored)
	if rehearsed == nil || len(difference(rehearsed, k)) > 0 {
		return
	}
	k.Prepared = rehearsed.Prepared
	db.Tasks.Start(task.Task{Name: "cache the prepared states of " + k.Name, After: preloadAfter, Stage: task.BeforeWrites, Run: func(ctx context.Context) error {
		defer k.Prepared.Clear()
		y := db.Catalog.NewYielder()
		return parallel.Contain(func() error {
			k.Prepared.Range(func(id, _ any) bool {
				y.Yield()
				db.Preload(ctx, k, id.(string))
				return ctx.Err() == nil
			})
			return nil
		})
	}})
}
