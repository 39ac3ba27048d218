package savepoint

import (
	"context"
	"time"

	"github.com/liap-tui/savepoint/internal/kindnote"
	"github.com/liap-tui/savepoint/internal/testhook"
)

func init() {
	testhook.Variables = func() [][3]string {
		all := [][3]string{{kindnote.AcceptVariable, "-", "AcceptLostFields"}}
		for _, s := range configurable {
			all = append(all, [3]string{s.variable, s.key, s.field})
		}
		return all
	}
	testhook.VerifyAll = func(ctx context.Context, db any) error {
		return db.(*DB).verifyAll(ctx, nil, func(time.Duration) error { return nil })
	}
	testhook.SetLargeKind = func(db any, machines int64) { db.(*DB).upkeep.large.Store(machines) }
	testhook.FixSeed = func(db any, seed *uint64) { db.(*DB).seed.value.Store(seed) }
	testhook.EvictAll = func(db any) {
		c := db.(*DB).cache
		c.mu.Lock()
		defer c.mu.Unlock()
		never := func() bool { return false }
		c.shrink(&c.live, c.evict, never)
		c.shrink(&c.encoded, c.evict, never)
		c.left = nil
	}
	testhook.ScrubOnce = func(a any) {
		db := a.(*DB)
		store, _ := db.scrubbed()
		store.Rest = func(_ context.Context, d time.Duration) error {
			if d == store.Every {
				return context.Canceled
			}
			return nil
		}
		db.scrub.Run(context.Background(), store)
	}
}
