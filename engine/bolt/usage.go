package bolt

import (
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/bolt/memtable"
	"github.com/liap-tui/savepoint/internal/bolt/pagecheck"
)

// Buckets implements [engine.Engine]. It returns how much space each bbolt bucket of the file
// occupies. It reads the pages of the buckets in many short read transactions, because one long
// transaction would prevent the reuse of freed pages and make the file grow.
func (e *Engine) Buckets(ctx context.Context) (engine.Usage, error) {
	var u engine.Usage
	names, err := e.measureFile(ctx, &u)
	if err != nil {
		return engine.Usage{}, err
	}
	for _, name := range names {
		b := engine.Bucket{Name: name}
		if err := e.measureBucket(ctx, &b); err != nil {
			return engine.Usage{}, err
		}
		u.Buckets = append(u.Buckets, b)
	}
	return u, nil
}

// errNewerMeta means that later commits have overwritten the meta page of the read transaction that
// is measuring the file. measureFile then retries with a new transaction.
var errNewerMeta = errors.New("later commits overwrote the meta page while the file's space usage was being measured: retry the measurement")

// measureFile fills in all fields of u except Buckets. It returns the names of the buckets, for the
// caller to measure.
func (e *Engine) measureFile(ctx context.Context, u *engine.Usage) (names []string, err error) {
	for {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		entries := e.memtable.Entries()
		var checkpointed uint64
		err = e.view(func(tx *buckets.Tx) (err error) {
			if names, err = tx.Names(); err != nil {
				return err
			}
			if len(entries) > 0 {
				if checkpointed, _, err = layout.ParseJournalState(tx); err != nil {
					return fmt.Errorf("%w: journal state: %w", engine.ErrCorrupt, err)
				}
			}
			return e.measureSystem(tx, u)
		})
		if errors.Is(err, errNewerMeta) {
			continue
		}
		if err != nil {
			return nil, buckets.PageError(err)
		}
		return names, measureJournal(entries, checkpointed, u)
	}
}

// measureSystem sets the file's size and page counts in u. The system pages are the pages that
// belong to no bucket: the meta pages, the free list and the tree of bucket names.
func (e *Engine) measureSystem(tx *buckets.Tx, u *engine.Usage) error {
	metas := pagecheck.ReadMetas(e.file)
	meta := &metas[0]
	if meta.Tx != tx.ID() || !meta.Sound {
		meta = &metas[1]
	}
	if meta.Tx != tx.ID() || !meta.Sound {
		return errNewerMeta
	}
	info, err := e.file.Stat()
	if err != nil {
		return err
	}
	f := tx.Pages()
	free, list, err := f.FreePages(meta.FreeList)
	if err != nil {
		return err
	}
	var root pagecheck.Usage
	if _, err := f.Measure(tx.ListRoot(), nil, int(f.Pages), &root); err != nil {
		return err
	}
	u.FileBytes = info.Size()
	u.PageBytes = f.Page
	u.Pages = int64(f.Pages)
	u.FreePages = free
	u.SystemPages = int64(len(metas)) + list + root.Pages
	return nil
}

// measureJournal sets u.Journal to the number of records and bytes in the journal entries that are
// not yet checkpointed, which are the entries with an LSN above checkpointed.
func measureJournal(entries []memtable.Entry, checkpointed uint64, u *engine.Usage) error {
	u.Journal = engine.JournalUsage{}
	for i := range entries {
		if entries[i].LSN <= checkpointed {
			continue
		}
		part, err := splitEntry(entries[i].Payload)
		if err != nil {
			return fmt.Errorf("%w: journal record %d: %w", engine.ErrCorrupt, entries[i].LSN, err)
		}
		u.Journal.Records += int64(part.records)
		u.Journal.Bytes += int64(len(entries[i].Payload))
	}
	return nil
}

// measureBucket fills in the sizes of the bucket named b.Name. Each transaction reads about
// readBytes bytes of the bucket's pages. A bucket that was removed in the meantime counts as empty.
func (e *Engine) measureBucket(ctx context.Context, b *engine.Bucket) error {
	var u pagecheck.Usage
	var next []byte // the key at which the next transaction continues
	for more := true; more; more = next != nil {
		if err := ctx.Err(); err != nil {
			return err
		}
		err := e.view(func(tx *buckets.Tx) (err error) {
			t := tx.Tree(b.Name)
			next, err = t.Measure(e.opt.readBytes, next, &u)
			return err
		})
		if err != nil {
			return err
		}
	}
	b.Entries = u.Entries
	b.KeyBytes = u.KeyBytes
	b.ValueBytes = u.ValueBytes
	b.Pages = u.Pages
	return nil
}
