package assembly

import (
	"context"
	"errors"
	"io"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/bridge/exchange"
	"github.com/liap-tui/savepoint/internal/config"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/erasure/shredding"
	"github.com/liap-tui/savepoint/internal/feature/rehearsal/extract"
	"github.com/liap-tui/savepoint/internal/remote/offsite"
	"github.com/liap-tui/savepoint/internal/run/budget"
	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/run/task"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/contract"
	"github.com/liap-tui/savepoint/internal/succession"
)

// Open opens a database and starts its services. opts may be nil. doc converts documents to and
// from the root package's Doc.
func Open(ctx context.Context, path string, opts *config.Options, doc savepoint.PublicDoc) (*core.DB, error) {
	if err := opts.Validate(); err != nil {
		return nil, err
	}
	if !exchange.IsScratch(ctx) {
		if err := opts.CheckEnv(path); err != nil {
			return nil, err
		}
	}
	opt := opts.WithDefaults()
	if path != savepoint.Memory && path != "" {
		offsite.ResolveDirectory(&opt.Backup, path, !opt.ReadOnly)
	}
	accepted, err := kindnote.Acceptance(opt.AcceptLossOf).WithEnv()
	if err != nil {
		return nil, err
	}
	opt.AcceptLossOf = accepted
	db := core.New(path, opt, upcalls{}, doc)
	db.HandedOver = succession.Arriving(ctx) != nil
	if db.Options.ReadOnly { // Otherwise prepareSideFiles does it.
		findArchive(db)
	}
	if err := openEngine(ctx, db); err != nil {
		db.Backup.Leave()
		db.FlushLog(context.Background())
		return nil, err
	}
	prepareSideFiles(db)
	encryptMachines(db, path)
	if err = db.UseEngine(); err == nil {
		openProjections(db)
		err = joinOutside(ctx, db)
	}
	if err != nil {
		db.Tasks.Stop(task.BeforeEngine)
		db.Backup.Leave()
		if db.Options.Engine == nil { // the caller closes its own engine
			err = errors.Join(err, db.Engine.Close())
		}
		db.FlushLog(context.Background())
		return nil, savepoint.Outwardf("open %s: %w", path, err)
	}
	db.Owner, _ = contract.As[engine.Owner](db.Engine)
	openServices(db)
	inherit(ctx, db)
	db.Start()
	warnIgnoredOptions(ctx, db, opts)
	startServices(ctx, db)
	abort := func() { _ = Close(db) } // It would only repeat that the backup is behind.
	if err := db.Backup.AwaitFirstCopy(ctx, &db.OpenReport, abort); err != nil {
		return nil, savepoint.Outwardf("open %s: %w", path, err)
	}
	return db, nil
}

// lifecycle is attached to a database, and connects Open with Register and Shutdown.
type lifecycle struct {
	warm    map[string]*core.Kind // warmStart.kinds, without those that are registered; guarded by Kinds.Registering
	admin   io.Closer             // the socket; nil if there is none
	closing callback.Lock         // serializes Shutdown
}

func lifecycleOf(db *core.DB) *lifecycle { return core.Attached[lifecycle](db) }

// openEngine sets db.Engine.
func openEngine(ctx context.Context, db *core.DB) error {
	if err := locateOutside(ctx, db); err != nil {
		return savepoint.Outwardf("open %s: %w", db.Path, err)
	}
	switch {
	case db.Options.Engine != nil:
		db.Engine = contract.New(db.Options.Engine)
		if db.FileEngine() != nil {
			limitHeap(db)
		}
	case db.Path == savepoint.Memory:
		db.Engine = memory.New()
		if db.Options.BacksUp() {
			// Tests often share a server's options, so this is no error.
			db.Log.Warn("Options.Backup is ignored for a database in Memory: only a file has a continuous backup")
		}
	case db.Path == "":
		return errors.New("savepoint: open: the path is empty: name a file, or use savepoint.Memory")
	default:
		limitHeap(db)
		subscriber := db.Backup.Subscriber()
		e, err := core.OpenFileWithin(ctx, db.Path, db.Options, subscriber)
		if err != nil {
			return savepoint.Outward(err)
		}
		db.Engine = e
	}
	if db.Options.ReadOnly && db.FileEngine() != nil { // The file may be an extract.
		db.Engine = extract.WithSample(ctx, db.Engine, memory.New())
	}
	return nil
}

// limitHeap keeps the checkpoints of a file from exhausting a small container. After a crash, the
// first of them starts while the file is being opened.
func limitHeap(db *core.DB) {
	if db.Options.ReadOnly {
		return
	}
	if limit := budget.LimitHeap(); limit > 0 {
		db.Log.Info("set the Go runtime's soft memory limit to three quarters of the container's; set GOMEMLIMIT to choose another value, or to off for none",
			"bytes", limit)
	}
}

// encryptMachines wraps the engine in the layer that encrypts machines of erasable kinds. It does
// nothing without a key store.
func encryptMachines(db *core.DB, path string) {
	if db.Options.KeyStore != nil {
		ownFile := db.Options.Engine == nil && path != savepoint.Memory
		db.Shredding = shredding.New(db.Engine, db.Options.KeyStore, ownFile)
		db.Engine = db.Shredding
	}
}
