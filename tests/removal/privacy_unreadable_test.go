//go:build slow

package removal_test

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/analysis"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/hoard"
)

type buried struct{}

func (buried) Apply(*hoard.State, savepoint.Meta) error { return nil }

// TestPasses_ErasedMachine restores a backup with the hoards a, b and c, of which b has been erased
// since. Every pass over all machines must still reach a and c.
func TestPasses_ErasedMachine(t *testing.T) {
	ctx, kind := t.Context(), hoard.Kind()
	kind.Erasable = true
	kind.Labels = func(*hoard.State) []string { return []string{"all"} }
	kind.Timer = func(s *savepoint.State[hoard.State]) (time.Time, savepoint.Event[hoard.State]) {
		if s.Value.Gold > 2 {
			return time.Time{}, nil
		}
		return s.Updated, hoard.Dug{N: 1}
	}
	restored := func(t *testing.T) (string, savepoint.Options) {
		path, backup := dbtest.NewPath(t), dbtest.NewPath(t)
		o := savepoint.Options{KeyStore: keystore.Dir(t.TempDir())}
		first := kind
		first.Events = savepoint.Events[hoard.State]{"dug": hoard.Dug{}, "buried": buried{}} // Register looks for its records.
		dbtest.WithKind(t, path, o, first, func(s hoard.With) {
			for _, id := range []string{"a", "b", "c", "a", "b", "c"} {
				dbtest.Must(t)(s.Append(ctx, id, hoard.Dug{N: 1}))
			}
			dbtest.Must(t)(s.DB().BackupFile(ctx, backup))
			require.NoError(t, s.Purge(ctx, "b"))
		})
		require.NoError(t, os.Rename(backup, path))
		return path, o
	}
	for name, pass := range map[string]func(*testing.T, hoard.With){
		"RunTimers": func(t *testing.T, s hoard.With) {
			running, stop := context.WithCancel(ctx)
			defer stop()
			ended := make(chan error, 1)
			go func() { ended <- s.RunTimers(running); stop() }()
			for _, id := range []string{"a", "c"} {
				for _, err := range s.Watch(running, id, 2) {
					assert.NoError(t, err)
					break
				}
			}
			stop()
			assert.ErrorIs(t, <-ended, context.Canceled)
		},
		"List": func(t *testing.T, s hoard.With) {
			failed := map[string]bool{}
			for h, err := range s.List(ctx, savepoint.ListOptions{Label: "all"}) {
				failed[h.ID] = err != nil
			}
			assert.Equal(t, map[string]bool{"a": false, "b": true, "c": false}, failed)
		},
		"Query": func(t *testing.T, s hoard.With) {
			page := dbtest.Succeeds[savepoint.Page[savepoint.Record[hoard.State]]](t)(s.Query(ctx, savepoint.Query{}))
			assert.Len(t, page.Records, 4)
			assert.Len(t, page.Damaged, 2)
		},
		"RecoverAll": func(t *testing.T, s hoard.With) {
			rep, err := s.DB().RecoverAll(ctx, savepoint.RecoverAllOptions{})
			require.NoError(t, err)
			assert.Equal(t, 2, rep.Healthy)
		},
		"Retain": func(t *testing.T, s hoard.With) {
			rep, err := s.DB().Retain(ctx)
			require.NoError(t, err)
			assert.Equal(t, 2, rep.Compacted)
		},
		"verification": func(t *testing.T, s hoard.With) {
			require.NoError(t, bridge.Of(s.DB()).VerifyAll(ctx))
			assert.EqualValues(t, 2, s.DB().Stats().Verification.Machines)
		},
		"analysis": func(t *testing.T, s hoard.With) {
			rep, err := analysis.All(ctx, s, analysis.Options{})
			require.NoError(t, err)
			assert.Equal(t, 1, rep.Lost)
			assert.Equal(t, 4, rep.Records)
		},
	} {
		t.Run(name, func(t *testing.T) {
			path, o := restored(t)
			o.Retention.MaxRecords = 1
			dbtest.WithKind(t, path, o, kind, func(s hoard.With) { pass(t, s) })
		})
	}
	t.Run("Migrate", func(t *testing.T) {
		path, o := restored(t)
		next := hoard.Kind2()
		next.Erasable = true
		dbtest.WithKind(t, path, o, next, func(s hoard.With2) {
			rep, err := s.Migrate(ctx, savepoint.MigrateOptions{})
			require.NoError(t, err)
			assert.Equal(t, 2, rep.Migrated)
			require.Len(t, rep.Failed, 1)
			assert.ErrorIs(t, rep.Failed[0], keystore.ErrNoKey)
		})
	})
}
