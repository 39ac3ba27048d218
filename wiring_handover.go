package savepoint

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/run/parallel"
	"github.com/liap-tui/savepoint/internal/run/task"
	"github.com/liap-tui/savepoint/internal/service/catalog"
	"github.com/liap-tui/savepoint/internal/service/rehearsal"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/succession"
)

// A warmStart is the work that a new process has done on an extract while the old process was still
// serving. The database that it opens afterwards uses whatever the file confirms.
type warmStart struct {
	kinds   map[string]*kind  // as registered in the extract, with their prepared states
	indexes *catalog.Transfer // nil if the old process sends none
	advised []string          // see catalog.Catalog.MarkAdvised
}

// preloadAfter is how long after Register the unused prepared states move to the cache, which
// limits their memory from then on. The players have reconnected by that time.
const preloadAfter = 5 * time.Second

// warmUp returns the warmStart of db, which is an extract. indexes delivers what the old process's
// catalog sends, and may be nil. States are prepared only if the rehearsal has passed.
func (db *DB) warmUp(ctx context.Context, indexes io.Reader, passed bool) *warmStart {
	w := &warmStart{kinds: map[string]*kind{}, advised: db.catalog.Advised()}
	if m, _ := rehearsal.ReadManifest(ctx, db.eng); m != nil && passed && !db.opt.Cache.Off {
		room := db.cache.room() / 2
		kinds, _ := db.kinds.named(nil) // named fails only for an unknown name.
		for _, k := range kinds {
			if len(m.Unsteady[k.stored]) > 0 {
				continue
			}
			err := parallel.Contain(func() error { return db.prepareStates(ctx, k, &room) })
			// The next database has to make these findings itself, by loading the machines.
			if err == nil && !k.mutations.found.Load() && len(k.fields.Left()) == 0 {
				w.kinds[k.stored] = k
			}
		}
	}
	if indexes != nil {
		w.indexes = db.catalog.Receive(indexes)
		w.indexes.AwaitFilled(ctx)
	}
	return w
}

// prepareStates fills k.prepared with as many machines as fit in *room bytes, and reduces *room.
func (db *DB) prepareStates(ctx context.Context, k *kind, room *int64) error {
	ids, err := db.idsToRehearse(ctx, k, false, false)
	if most := db.opt.Cache.Machines; most > 0 {
		ids = ids[:min(len(ids), most)]
	}
	k.prepared = new(sync.Map)
	for _, id := range ids {
		if *room <= 0 || ctx.Err() != nil {
			break
		}
		_ = db.callbacks.Run(func() error { // A machine that fails here is loaded from the file.
			p, err := db.prepareState(ctx, k, id)
			if err == nil && p.head.Digest != (record.Digest{}) {
				k.prepared.Store(id, p)
				*room -= machineBytes + codec.MemoryOf(k.value(p.st)) + int64(cap(p.enc)) + p.tail.size() + sizeOfKeys(p.keys)
			}
			return err
		})
	}
	return err
}

// prepareState rebuilds a machine as a load from the original file would. It skips the snapshot
// that only the extract has, which lacks the idempotency keys.
func (db *DB) prepareState(ctx context.Context, k *kind, id string) (p preparedState, err error) {
	stored, h, err := db.logOf(k, id).readHead(ctx)
	if err != nil {
		return p, err
	}
	a := newAttempt(db, rebuildTarget{kind: k, id: id, to: stored.Seq})
	defer a.free()
	if p.rebuiltState, err = a.fromSnapshotOf(ctx, max(h.Snapshot, h.Base)); err != nil {
		return p, err
	}
	enc, err := k.encode(k.value(p.st))
	if err == nil {
		p.sum, err = sumState(k, enc)
	}
	return p, err
}

// inherit takes the warmStart that ctx carries, if any. Open calls it before anything is written.
func (db *DB) inherit(ctx context.Context) {
	w, _ := succession.WarmStart(ctx).(*warmStart)
	if w == nil {
		return
	}
	db.kinds.warm, w.kinds = w.kinds, nil
	db.catalog.MarkAdvised(w.advised...)
	if w.indexes != nil && db.report.Clean && db.catalog.Inherit(ctx, w.indexes, db.headsSum()) {
		db.fileEngine().TrustHeads()
	}
}

// headsSum returns the checksum of the heads in the file, or "" if it is unknown.
func (db *DB) headsSum() string {
	if file := db.fileEngine(); file != nil {
		return file.HeadsSum()
	}
	return ""
}

// adoptPrepared gives a kind that is being registered the states that were prepared for it.
func (db *DB) adoptPrepared(k *kind) {
	rehearsed := db.kinds.warm[k.stored]
	delete(db.kinds.warm, k.stored)
	if rehearsed == nil || len(difference(rehearsed, k)) > 0 {
		return
	}
	k.prepared = rehearsed.prepared
	db.tasks.Start(task.Task{Name: "cache the prepared states of " + k.name, After: preloadAfter, Stage: task.BeforeWrites, Run: func(ctx context.Context) error {
		defer k.prepared.Clear()
		y := db.catalog.NewYielder()
		return parallel.Contain(func() error {
			k.prepared.Range(func(id, _ any) bool {
				y.Yield()
				db.preload(ctx, k, id.(string))
				return ctx.Err() == nil
			})
			return nil
		})
	}})
}
