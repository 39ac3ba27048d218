package offsite

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
)

// values is a key-value store on top of a backup target, for archived segments and encryption keys.
// It adds prefix to each name, and retries failed requests.
type values struct {
	target backup.Target
	prefix string
}

// Put stores a value. It passes a copy to the target, because the target may retain the slice and
// the caller may reuse it.
func (v values) Put(ctx context.Context, name string, value []byte) error {
	value = slices.Clone(value)
	_, err := retry(ctx, len(value), func(ctx context.Context) (struct{}, error) {
		return struct{}{}, v.target.Put(ctx, v.prefix+name, value)
	})
	return err
}

// maxValue is the maximum size of an object that Get reads. No archived segment or key is that
// large.
const maxValue = 1 << 30

// Get returns a value. If there is none, the error matches fs.ErrNotExist.
func (v values) Get(ctx context.Context, name string) ([]byte, error) {
	return retry(ctx, 0, func(ctx context.Context) ([]byte, error) {
		r, err := v.target.Get(ctx, v.prefix+name)
		if err != nil {
			return nil, err
		}
		b, err := io.ReadAll(io.LimitReader(r, maxValue+1))
		if len(b) > maxValue {
			err = fmt.Errorf("%s is longer than %d bytes: %w", v.prefix+name, maxValue, errors.ErrUnsupported)
		}
		return b, errors.Join(err, r.Close())
	})
}

// Delete removes a value. It is not an error if there is none.
func (v values) Delete(ctx context.Context, name string) error {
	_, err := retry(ctx, 0, func(ctx context.Context) (struct{}, error) { return struct{}{}, v.target.Delete(ctx, v.prefix+name) })
	return err
}

// List returns the names that begin with prefix.
func (v values) List(ctx context.Context, prefix string) ([]string, error) {
	listed, err := continuous.ListPages(v.prefix+prefix, func(token string) (continuous.Page, error) {
		return retry(ctx, 0, func(ctx context.Context) (p continuous.Page, err error) {
			p.Names, p.Next, err = v.target.ListPage(ctx, v.prefix+prefix, token)
			return p, err
		})
	})
	names := make([]string, len(listed))
	for i := range listed {
		names[i] = strings.TrimPrefix(listed[i], v.prefix)
	}
	return names, err
}
