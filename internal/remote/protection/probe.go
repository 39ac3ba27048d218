package protection

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/internal/remote/offsite"
	"github.com/liap-tui/savepoint/internal/run/async"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
	"github.com/liap-tui/savepoint/keystore"
)

const (
	briefLimit = 5 * time.Second  // for an external store whose outage does not block the deploy
	leaveLimit = 20 * time.Second // for an external store that the new process lacks: a slow one still works
	longLimit  = time.Minute

	probeKind = "savepoint-probe"
	probeName = probeKind + "/00/probe"
)

// callWithin calls fn, which may run application code that hangs or panics.
func callWithin(ctx context.Context, limit time.Duration, fn func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	select {
	case err := <-async.Call("the external store", func() error { return fn(ctx) }):
		return err
	case <-ctx.Done():
		return fmt.Errorf("the external store is not responding: %w", context.Cause(ctx))
	}
}

// forEachStore calls fn for all external stores concurrently, and returns the results in order.
func forEachStore(stores []Store, fn func(Store) error) []error {
	errs := make([]error, len(stores))
	var all sync.WaitGroup
	for i, s := range stores {
		all.Go(func() { errs[i] = fn(s) })
	}
	all.Wait()
	return errs
}

func (s *Setup) keyStore() (keystore.Store, error) {
	if s.KeyStore != nil {
		return s.KeyStore, nil
	}
	return offsite.KeyStore(s.KeyStoreURL)
}

// probe checks that an external store can be used. It does nothing for the backup's URL, or for a
// backup that is not a directory, which package offsite checks.
func (s *Setup) probe(ctx context.Context, st Store, log *slog.Logger) error {
	switch {
	case st.Kind == kindKeyStore && st.URL != "":
		keys, err := s.keyStore()
		if err != nil {
			return err
		}
		if dir, ok := atomicfile.PathOfURL(s.KeyStoreURL); ok {
			return probeDirectory(dir)
		}
		if err := offsite.CheckKeyStore(ctx, keys, log); err != nil {
			return fmt.Errorf("%w: %w", fs.ErrInvalid, err)
		}
		return probeValues(ctx, keys)
	case st.URL != "", st.Opaque && st.Kind == kindBackup:
		return nil
	case !st.Opaque:
		return probeDirectory(st.Location)
	case st.Kind == kindArchive: // It may be unable to delete, so nothing is written.
		_, err := s.Archive.Get(ctx, probeKind, "probe", 1, strings.Repeat("0", 32))
		return ignoreError(err, archive.ErrNotFound)
	}
	if st.Kind == kindMirror {
		return probeValues(ctx, optionalDelete{st.value.(keystore.Store)}) // It has the same methods.
	}
	return probeValues(ctx, st.value.(keystore.Store))
}

// optionalDelete ignores the errors of Delete. A mirror protects games without it, and the running
// process cannot test whether its own may delete.
type optionalDelete struct{ keystore.Store }

func (o optionalDelete) Delete(ctx context.Context, name string) error {
	_ = o.Store.Delete(ctx, name)
	return nil
}

func probeValues(ctx context.Context, store keystore.Store) error {
	if err := store.Put(ctx, probeName, make([]byte, 32)); err != nil {
		return err
	}
	_, err := store.Get(ctx, probeName) // Another process may have deleted it.
	return errors.Join(ignoreError(err, fs.ErrNotExist), store.Delete(ctx, probeName))
}

// probeDirectory checks that dir can be written to or created. It leaves nothing behind.
func probeDirectory(dir string) error {
	f, err := os.CreateTemp(dir, probeKind+"-*"+atomicfile.Unfinished)
	if parent := filepath.Dir(dir); errors.Is(err, fs.ErrNotExist) && parent != dir {
		return probeDirectory(parent)
	}
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), ignoreError(os.Remove(f.Name()), fs.ErrNotExist))
}

func ignoreError(err, expected error) error {
	if errors.Is(err, expected) {
		return nil
	}
	return err
}
