package read_test

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/faulty"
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
