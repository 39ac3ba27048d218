package savepoint_test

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
)

type buried struct{}

func (buried) Apply(*hoard, savepoint.Meta) error { return nil }

// TestPasses_ErasedMachine restores a backup with the hoards a, b and c, of which b has been erased
// since. Every pass over all machines must still reach a and c.
func TestPasses_ErasedMachine(t *testing.T) {
	ctx, kind := t.Context(), hoardKind()
	kind.Erasable = true
	kind.Labels = func(*hoard) []string { return []string{"all"} }
	kind.Timer = func(s *savepoint.State[hoard]) (time.Time, savepoint.Event[hoard]) {
		if s.Value.Gold > 2 {
			return time.Time{}, nil
		}
		return s.Updated, dug{N: 1}
	}
	restored := func(t *testing.T) (string, savepoint.Options) {
		path, backup := newPath(t), newPath(t)
		o := savepoint.Options{KeyStore: keystore.Dir(t.TempDir())}
		first := kind
		first.Events = savepoint.Events[hoard]{"dug": dug{}, "buried": buried{}} // Register looks for its records.
		withKind(t, path, o, first, func(s hoards) {
			for _, id := range []string{"a", "b", "c", "a", "b", "c"} {
				must(t)(s.Append(ctx, id, dug{N: 1}))
			}
			must(t)(s.DB().BackupFile(ctx, backup))
			require.NoError(t, s.Purge(ctx, "b"))
		})
		require.NoError(t, os.Rename(backup, path))
		return path, o
	}
	for name, pass := range map[string]func(*testing.T, hoards){
		"RunTimers": func(t *testing.T, s hoards) {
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
		"List": func(t *testing.T, s hoards) {
			failed := map[string]bool{}
			for h, err := range s.List(ctx, savepoint.ListOptions{Label: "all"}) {
				failed[h.ID] = err != nil
			}
			assert.Equal(t, map[string]bool{"a": false, "b": true, "c": false}, failed)
		},
		"Query": func(t *testing.T, s hoards) {
			page := succeeds[savepoint.Page[savepoint.Record[hoard]]](t)(s.Query(ctx, savepoint.Query{}))
			assert.Len(t, page.Records, 4)
			assert.Len(t, page.Damaged, 2)
		},
		"RecoverAll": func(t *testing.T, s hoards) {
			rep, err := s.DB().RecoverAll(ctx, savepoint.RecoverAllOptions{})
			require.NoError(t, err)
			assert.Equal(t, 2, rep.Healthy)
		},
		"Retain": func(t *testing.T, s hoards) {
			rep, err := s.DB().Retain(ctx)
			require.NoError(t, err)
			assert.Equal(t, 2, rep.Compacted)
		},
		"verification": func(t *testing.T, s hoards) {
			require.NoError(t, bridge.Of(s.DB()).VerifyAll(ctx))
			assert.EqualValues(t, 2, s.DB().Stats().Verification.Machines)
		},
		"analysis": func(t *testing.T, s hoards) {
			rep, err := analysis.All(ctx, s, analysis.Options{})
			require.NoError(t, err)
			assert.Equal(t, 1, rep.Lost)
			assert.Equal(t, 4, rep.Records)
		},
	} {
		t.Run(name, func(t *testing.T) {
			path, o := restored(t)
			o.Retention.MaxRecords = 1
			withKind(t, path, o, kind, func(s hoards) { pass(t, s) })
		})
	}
	t.Run("Migrate", func(t *testing.T) {
		path, o := restored(t)
		next := hoardKind2()
		next.Erasable = true
		withKind(t, path, o, next, func(s hoards2) {
			rep, err := s.Migrate(ctx, savepoint.MigrateOptions{})
			require.NoError(t, err)
			assert.Equal(t, 2, rep.Migrated)
			require.Len(t, rep.Failed, 1)
			assert.ErrorIs(t, rep.Failed[0], keystore.ErrNoKey)
		})
	})
}
