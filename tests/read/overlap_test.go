package read_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/counter"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// TestReads_ShareNoMemory keeps the results of reads that are concurrent, nested and abandoned, and
// checks them once later reads have reused the readers' memory.
func TestReads_ShareNoMemory(t *testing.T) {
	const moves = 600 // more than a page
	ctx, path := t.Context(), dbtest.NewPath(t)
	text := func(id string, seq uint64) string { return fmt.Sprint(id, "/", seq) }
	db := dbtest.Open(t, path, nil)
	s := counter.Register(t, db)
	play := func(id string, seq uint64) {
		s.Go(ctx, id, counter.Counted{Note: text(id, seq)}, savepoint.By(text(id, seq)))
	}
	for n := range uint64(moves) {
		play("long", n+1)
		play(fmt.Sprint(n), 1)
	}
	require.NoError(t, db.Close()) // The records are now in the buckets.
	db = dbtest.Open(t, path, nil)
	s = counter.Register(t, db)

	abandon := func() {
		for range db.Feed(ctx, 7) {
			break
		}
		for range s.Events(ctx, "long", savepoint.EventRange{Newest: true}) {
			break
		}
		for range s.List(ctx, savepoint.ListOptions{Prefix: "3"}) {
			break
		}
	}
	var readers sync.WaitGroup
	for range 3 {
		readers.Go(func() {
			var kept []savepoint.AnyRecord
			keep := func(m savepoint.Meta, event any, err error) {
				assert.NoError(t, err)
				if kept = append(kept, savepoint.AnyRecord{Meta: m, Event: event}); len(kept)%100 == 0 {
					abandon()
				}
			}
			for r, err := range db.Feed(ctx, 0) {
				if keep(r.Meta, r.Event, err); len(kept) == 2*moves {
					break
				}
			}
			for r, err := range s.Events(ctx, "long", savepoint.EventRange{}) {
				keep(r.Meta, r.Event, err)
			}
			page, err := db.Query(ctx, savepoint.Query{Limit: moves})
			for _, r := range page.Records {
				keep(r.Meta, r.Event, err)
			}
			var ids []string
			for h, err := range s.List(ctx, savepoint.ListOptions{Prefix: "59"}) {
				assert.NoError(t, err)
				ids = append(ids, h.ID)
				abandon()
			}
			assert.Equal(t, "59 590 591 592 593 594 595 596 597 598 599", strings.Join(ids, " "))
			assert.Len(t, kept, 4*moves)
			for _, r := range kept {
				assert.Equal(t, text(r.ID, r.Seq), r.Actor)
				assert.Equal(t, counter.Counted{Note: r.Actor}, r.Event)
			}
		})
	}
	readers.Wait()
}
