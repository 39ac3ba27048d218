package offsite

import (
	"context"
	"errors"
	"log/slog"
	"net/url"
	"path/filepath"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
	"github.com/liap-tui/savepoint/keystore"
)

// KeyStore returns the key store at a URL. It sends no request.
func KeyStore(url string) (keystore.Store, error) {
	t, err := backup.At(url)
	if err != nil {
		return nil, err
	}
	if dir, ok := atomicfile.PathOfURL(url); ok {
		return keystore.Dir(dir), nil // It overwrites a key before removing it.
	}
	return values{t, ""}, nil
}

// CheckKeyStore checks a key store that [KeyStore] has returned. It returns an error if the key
// store is misconfigured, or if its bucket uses versioning and would therefore keep deleted keys.
// If it cannot find out, it logs a warning and returns nil.
func CheckKeyStore(ctx context.Context, store keystore.Store, log *slog.Logger) error {
	v, ok := store.(values)
	if !ok {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	_, err := v.List(ctx, probeName+"/none") // This proves that a missing key will be reported as missing.
	if permanent(err) {
		return err
	}
	bucket, ok := v.target.(interface {
		Versioned(context.Context) (bool, error)
	})
	if ok && err == nil {
		var versioned bool
		versioned, err = retry(ctx, 0, bucket.Versioned)
		if versioned {
			return errors.New("the bucket uses versioning, which keeps deleted encryption keys, so a purged game would stay readable: use a bucket on which versioning was never enabled")
		}
	}
	if err != nil && !errors.Is(ctx.Err(), context.Canceled) {
		log.Warn("the key store could not be checked: make sure that its bucket does not use versioning, which would keep the encryption keys of purged games", "error", err)
	}
	return nil
}

// Together reports whether two URLs name the same bucket, or directories of which one contains the
// other.
func Together(a, b string) bool {
	dirA, aIsDir := atomicfile.PathOfURL(a)
	dirB, bIsDir := atomicfile.PathOfURL(b)
	if aIsDir != bIsDir {
		return false
	}
	if aIsDir {
		return contains(dirA, dirB) || contains(dirB, dirA)
	}
	u, err := url.Parse(a)
	v, err2 := url.Parse(b)
	if err != nil || err2 != nil {
		return false
	}
	sameBucketName := u.Host != "" && u.Scheme == v.Scheme && u.Host == v.Host
	if !sameBucketName {
		return false
	}
	// A URL without an endpoint may get the other one's from the environment.
	x, y := u.Query().Get("endpoint"), v.Query().Get("endpoint")
	return x == y || x == "" || y == ""
}

func contains(dir, path string) bool {
	rel, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(rel)
}

// FenceKeys wraps a key store so that Delete fails unless this process holds the lease. That way, a
// server that has been replaced cannot erase a game that its successor still has.
func (s *Site) FenceKeys(store keystore.Store) keystore.Store { return fencedKeys{store, s} }

type fencedKeys struct {
	keystore.Store
	site *Site
}

func (f fencedKeys) Delete(ctx context.Context, name string) error {
	if err := f.site.awaitHeld(ctx); err != nil {
		return err
	}
	return f.Store.Delete(ctx, name)
}
