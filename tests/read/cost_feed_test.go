package read_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/project"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/hoard"
)

// A remote or encrypting engine reads as many records as it is asked for, even if the reader then
// takes only the few that fit in its page.
func TestFeed_AsksForWhatFitsAPage(t *testing.T) {
	const large, small = 40, 2000
	ctx, f := t.Context(), faulty.New()
	db := dbtest.Open(t, "large", &savepoint.Options{Engine: f, NoVerify: true})
	s, err := savepoint.Register(db, hoard.Kind())
	require.NoError(t, err)
	for i := range large {
		dbtest.AppendAll(t, s, strings.Repeat("g", i+1), hoard.Dug{Name: strings.Repeat("x", 300<<10)})
	}
	for range small {
		s.Go(ctx, "small", hoard.Dug{N: 1})
	}
	require.NoError(t, db.Flush(ctx))

	var calls, asked atomic.Int64
	f.Inject(faulty.Fault{Feed: func(c faulty.Feed) (uint64, error) {
		calls.Add(1)
		if c.After > 0 && c.After < large { // The first call cannot know the size.
			asked.Add(int64(c.Limit))
		}
		return c.Run()
	}})
	var read uint64
	for r, err := range db.Feed(ctx, 0) {
		require.NoError(t, err)
		read++
		if require.Equal(t, read, r.Pos); read == large+small {
			break
		}
	}
	assert.LessOrEqual(t, asked.Load(), int64(2*large))
	assert.Less(t, calls.Load(), int64(large+small/100), "small records have long pages again")
}

func TestFeed_RetryHasTheSamePage(t *testing.T) {
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	db := dbtest.Open(t, savepoint.Memory, nil)
	s, err := savepoint.Register(db, hoard.Kind())
	require.NoError(t, err)
	for range 20 {
		dbtest.AppendAll(t, s, "small", hoard.Dug{N: 1})
	}
	for _, id := range []string{"a", "b"} {
		dbtest.AppendAll(t, s, id, hoard.Dug{Name: strings.Repeat("x", 900<<10)})
	}
	var sizes []int
	err = project.Run(ctx, db, "p", func(_ context.Context, records []savepoint.AnyRecord) error {
		if sizes = append(sizes, len(records)); len(sizes) == 1 {
			return savepoint.ErrBusy
		}
		stop()
		return nil
	}, nil)
	require.ErrorIs(t, err, context.Canceled)
	assert.Equal(t, []int{22, 22}, sizes)
}
