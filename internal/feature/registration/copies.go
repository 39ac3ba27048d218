package registration

import (
	"context"
	"errors"
	"iter"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/feed"
	"github.com/liap-tui/savepoint/internal/run/parallel"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file looks for stored copies of the values that are new in keep.Kind.External.

// copiedIn returns the new external values of which the previous release may have stored copies,
// unless a migration decides what its games have. A shape that cannot be read is left for the other
// checks to report.
func (c *checker) copiedIn(ctx context.Context, k *core.Kind, s *kindnote.Succession) (names []string, err error) {
	if s.Now.Event == record.GraphShape && !k.Upcasts(s.Previous.Versions[0]) {
		names, _ = k.Patched.Codec.CopiedExternals(s.Previous.Text, c.gamesInPlay(ctx, k, &err))
	}
	return names, err
}

// gamesInPlay yields the documents of the games that are neither finished nor deleted. It skips a
// game that cannot be read, so that one game does not prevent a start. If the database or the
// key store fails, it stops and sets *failed, because no later start repeats the check.
func (c *checker) gamesInPlay(ctx context.Context, k *core.Kind, failed *error) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		k.Catalog = c.db.Catalog.Candidate(k.Schema(0), feed.Machines{DB: c.db, Kind: k})
		ids, err := c.db.InPlay(ctx, k, true)
		if err != nil && !errors.Is(err, savepoint.ErrCorrupt) {
			*failed = err
			return
		}
		for _, id := range ids {
			q := k.At(id).Latest()
			q.Mode = core.FileOnly
			var doc []byte
			err := parallel.Contain(func() error {
				return c.db.Callbacks.Run(func() error {
					s, err := c.db.ReadState(ctx, q)
					if err == nil {
						doc, err = k.Encode(k.Value(s.State))
					}
					return err
				})
			})
			if core.IsOutage(err) || (err != nil && ctx.Err() != nil) {
				*failed = err
				return
			}
			if err == nil && !yield(k.WithoutOrigin(doc)) {
				return
			}
		}
	}
}
