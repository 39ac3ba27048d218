//go:build slow

package cli_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

// TestQueryField_SplitAsInTheGuide splits a ledger with the flags that ECONOMY.md shows. The parts
// must have each payment once, however close to the boundary it was made.
func TestQueryField_SplitAsInTheGuide(t *testing.T) {
	guide := must(os.ReadFile("../docs/ECONOMY.md"))
	example := func(flag string) string {
		found := regexp.MustCompile("`" + flag + " ([^`]+)`").FindSubmatch(guide)
		require.NotNil(t, found, "the guide has no example of %s", flag)
		return string(found[1])
	}
	until, since := example("-until"), example("-since")
	boundary := must(time.Parse(time.RFC3339, since))
	offsets := []time.Duration{
		-time.Hour, -time.Second, -time.Millisecond, -time.Microsecond,
		0, time.Microsecond, time.Millisecond, time.Second, time.Hour,
	}

	var offset atomic.Int64
	offset.Store(int64(offsets[0]))
	now := func() time.Time { return boundary.Add(time.Duration(offset.Load())) }
	path := filepath.Join(t.TempDir(), "p.db")
	db := must(savepoint.Open(path, &savepoint.Options{Now: now}))
	defer db.Close()
	s := must(savepoint.Register(db, recordedIf(true, purses)))
	for _, d := range offsets {
		offset.Store(int64(d))
		head := must(s.Append(t.Context(), d.String(), paid{Coins: 1}))
		require.WithinDuration(t, now(), head.Updated, 0)
	}
	require.NoError(t, db.Close())

	all := wholeLedger(t, nil, path, "Coins")
	require.Len(t, all, len(offsets))
	cut := slices.Index(offsets, 0)
	assert.Equal(t, all[:cut], wholeLedger(t, nil, path, "Coins", "-until", until))
	assert.Equal(t, all[cut:], wholeLedger(t, nil, path, "Coins", "-since", since))
}
