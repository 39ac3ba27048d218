package write_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// TestKey_RetryWaitsForTheFirstAttempt repeats a write whose commit has not returned. The retry
// must not be acknowledged before the write is stored, and must fail if the commit does.
func TestKey_RetryWaitsForTheFirstAttempt(t *testing.T) {
	type store = *savepoint.Store[tally.State]
	writes := map[string]func(context.Context, store) error{
		"Append": func(ctx context.Context, s store) error {
			_, err := s.Append(ctx, "g", tally.Added{N: 1}, savepoint.Key("k"))
			return err
		},
		"DB.Update": func(ctx context.Context, s store) error {
			return s.DB().Update(ctx, func(tx *savepoint.Tx) error {
				m, err := s.In(tx, "g")
				if err != nil {
					return err
				}
				return m.Append(tally.Added{N: 1})
			}, savepoint.Key("k"))
		},
	}
	for name, write := range writes {
		for outcome, want := range map[string]error{"stored": nil, "failed": savepoint.ErrDiskFull} {
			t.Run(name+"/"+outcome, func(t *testing.T) {
				dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
					f := faulty.New()
					_, s := tally.OpenOn(t, f, savepoint.Options{})
					gate := make(chan struct{})
					f.Inject(faulty.Gate(gate))
					if want != nil {
						f.Inject(faulty.FailCommits(fmt.Errorf("%w: %w", engine.ErrNothingStored, want)))
					}
					tries := make(chan error, 2)
					for range cap(tries) {
						go func() { tries <- write(ctx, s) }()
						synctest.Wait()
					}
					assert.Zero(t, len(tries), "a write was answered before its commit returned")

					close(gate)
					for range cap(tries) {
						assert.ErrorIs(t, <-tries, want)
					}
					st, err := s.Load(ctx, "g")
					if want != nil {
						assert.ErrorIs(t, err, savepoint.ErrNotFound)
						return
					}
					require.NoError(t, err)
					assert.Equal(t, 1, st.Value.Count)
				})
			})
		}
	}
}
