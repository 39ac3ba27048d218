//go:build slow

package write_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// TestOutcome_EachWrite makes the caller of each write method stop waiting, after which the write
// is either stored or lost. The error contains a token, and Outcome reports which happened, both
// immediately and after reopening. A write that adds no record has no token.
func TestOutcome_EachWrite(t *testing.T) {
	type call func(ctx context.Context, s *savepoint.Store[tally.State]) error
	head := func(_ savepoint.Head, err error) error { return err }
	for name, write := range map[string]call{
		"Append": func(ctx context.Context, s *savepoint.Store[tally.State]) error {
			return head(s.Append(ctx, "g", tally.Added{N: 2}))
		},
		"first Append": func(ctx context.Context, s *savepoint.Store[tally.State]) error {
			return head(s.Append(ctx, "new", tally.Added{N: 2}))
		},
		"Go": func(ctx context.Context, s *savepoint.Store[tally.State]) error {
			return head(s.Go(ctx, "g", tally.Added{N: 2}).Wait(ctx))
		},
		"Save": func(ctx context.Context, s *savepoint.Store[tally.State]) error {
			return head(s.Save(ctx, "g", tally.State{Phase: "any"}))
		},
		"Update": func(ctx context.Context, s *savepoint.Store[tally.State]) error {
			return head(s.Update(ctx, "g", func(m *savepoint.Machine[tally.State]) error {
				return errors.Join(m.Append(tally.Added{N: 2}), m.Append(tally.Added{N: 2}))
			}))
		},
		"DB.Update": func(ctx context.Context, s *savepoint.Store[tally.State]) error {
			return s.DB().Update(ctx, func(tx *savepoint.Tx) error {
				for _, id := range []string{"g", "h"} {
					m, err := s.In(tx, id)
					if err := errors.Join(err, m.Append(tally.Added{N: 2})); err != nil {
						return err
					}
				}
				return nil
			})
		},
		"Delete": func(ctx context.Context, s *savepoint.Store[tally.State]) error { return head(s.Delete(ctx, "g")) },
		"Purge":  func(ctx context.Context, s *savepoint.Store[tally.State]) error { return s.Purge(ctx, "g") },
		"Fork": func(ctx context.Context, s *savepoint.Store[tally.State]) error {
			return head(s.Fork(ctx, "g", savepoint.Latest(), "fork"))
		},
		"Mark": func(ctx context.Context, s *savepoint.Store[tally.State]) error {
			return head(s.Mark(ctx, "g", 1, errors.New("odd")))
		},
		"Recover": func(ctx context.Context, s *savepoint.Store[tally.State]) error {
			_, err := s.Recover(ctx, "g", savepoint.RecoverOptions{To: savepoint.AtSeq(1)})
			return err
		},
		"Snapshot": func(ctx context.Context, s *savepoint.Store[tally.State]) error {
			_, err := s.Snapshot(ctx, "g")
			return err
		},
		"Compact": func(ctx context.Context, s *savepoint.Store[tally.State]) error {
			_, err := s.Compact(ctx, "g", savepoint.AtSeq(2))
			return err
		},
	} {
		for _, stored := range []bool{true, false} {
			t.Run(map[bool]string{true: name + " stored", false: name + " lost"}[stored], func(t *testing.T) {
				dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
					f := faulty.New(faulty.KeepOpen())
					k := tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy)
					db, s := tally.OpenFaulty(t, f, savepoint.Options{NoVerify: true}, k)
					for _, id := range []string{"g", "g", "g", "h"} {
						_, err := s.Append(ctx, id, tally.Added{N: 2})
						require.NoError(t, err)
					}
					gate := make(chan struct{})
					faults := []faulty.Fault{faulty.Gate(gate)}
					if !stored {
						faults = append(faults, faulty.FailCommits(faulty.ErrDisk))
					}
					heal := f.Inject(faults...)
					brief, cancel := context.WithTimeout(ctx, time.Second)
					defer cancel()
					err := write(brief, s)
					var d *savepoint.InDoubtError
					require.ErrorAs(t, err, &d)
					require.ErrorIs(t, err, context.DeadlineExceeded)
					close(gate)
					synctest.Wait()
					heal()
					if name == "Snapshot" || name == "Compact" {
						assert.Empty(t, d.Token)
						dbtest.AssertError(t, err, nil, "the call is safe to retry")
						require.NoError(t, db.Close())
						return
					}
					if stored {
						got, err := db.Outcome(ctx, d.Token)
						require.NoError(t, err)
						assert.True(t, got)
						if name != "Purge" && name != "Delete" && name != "Fork" && name != "first Append" { // later writes change nothing
							_, err = s.Append(ctx, "g", tally.Added{N: 2})
							require.NoError(t, err)
						}
					}
					require.NoError(t, db.Close())
					db, _ = tally.OpenFaulty(t, f, savepoint.Options{}, k)
					got, err := db.Outcome(ctx, d.Token)
					require.NoError(t, err)
					assert.Equal(t, stored, got)
					require.NoError(t, db.Close())
				})
			})
		}
	}
}
