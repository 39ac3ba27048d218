//go:build slow

package rollback_test

import (
	"errors"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// TestNewer_InterruptedAtAnyRead loads a game whose latest snapshot is of a version that was rolled
// back. That takes several reads, and the version must not get the blame if one of them is disturbed.
func TestNewer_InterruptedAtAnyRead(t *testing.T) {
	ctx, errEngine := t.Context(), errors.New("the engine has failed")
	older := purseKind[goldPurse](v1)
	older.Strategy = sp.EventSourced
	for name, want := range map[string]error{"another server compacts": nil, "the engine fails": errEngine} {
		t.Run(name, func(t *testing.T) {
			for at, reached := int64(1), true; reached; at++ {
				store := memory.New()
				shared := func(e engine.Engine) sp.Options {
					return sp.Options{Engine: e, Shared: true, NoVerify: true, Cache: sp.CacheOptions{Off: true}}
				}
				dbtest.WithKind(t, "", shared(store.Share()), older, func(s *sp.Store[goldPurse]) { must(s.Save(ctx, "g", goldPurse{1})) })
				dbtest.WithKind(t, "", shared(store.Share()), lossyKind(sp.EventSourced), func(s *sp.Store[widerPurse]) {
					must(s.Save(ctx, "g", rich))
					must(s.Snapshot(ctx, "g"))
					must(s.Migrate(ctx, back))
				})
				e := faulty.WrapMemory(store.Share())
				games, other := dbtest.OpenKind(t, "", shared(e), older), dbtest.OpenKind(t, "", shared(store.Share()), older)
				last := must(other.Load(ctx, "g")).Seq

				var reads atomic.Int64
				remove := e.Inject(faulty.Fault{Load: func(c faulty.Load) (engine.Head, error) {
					if c.Want.Events && reads.Add(1) == at {
						if want != nil {
							return engine.Head{}, want
						}
						assert.Equal(t, last, must(other.Compact(ctx, "g", sp.AtSeq(last))).Base)
					}
					return c.Run()
				}})
				got, err := games.Load(ctx, "g")
				remove()
				if reached = reads.Load() >= at; err == nil {
					assert.Equal(t, rich.Gold, got.Value.Gold)
				} else {
					assert.ErrorIs(t, err, want, "read %d", at)
				}
			}
		})
	}
}
