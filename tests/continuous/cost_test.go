//go:build slow

package continuous_test

import (
	"cmp"
	"fmt"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/examples/liaptui/game"
	"github.com/liap-tui/savepoint/examples/liaptui/stored"
	"github.com/liap-tui/savepoint/internal/test/fakestore"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// A costCase is a workload, and the limits on the cost of its backup.
type costCase struct {
	rate                int // moves per second
	delay               time.Duration
	noDelete, encrypted bool
	hours               int     // measured by a full run
	ratio               float64 // limit of the bytes uploaded per byte of growth
	quick               bool    // it also runs if SAVEPOINT_LONG is small
}

// TestCost plays Liap Tui on a fake clock, with a bucket that has a latency of 30 ms. It prints the
// requests and bytes per hour, and the monthly price of the requests at $5 per million PUT or LIST
// and $0.40 per million GET:
//
//	SAVEPOINT_LONG=1 go test -tags slow ./tests/continuous -run 'TestCost$' -v
func TestCost(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]costCase{
		"idle":               {hours: 24, quick: true},
		"1":                  {rate: 1, hours: 24, ratio: 11},
		"10":                 {rate: 10, hours: 8, ratio: 6, quick: true},
		"100":                {rate: 100, hours: 2, ratio: 5},
		"1,delay=10s":        {rate: 1, delay: 10 * time.Second, hours: 24, ratio: 8},
		"10,delay=10s":       {rate: 10, delay: 10 * time.Second, hours: 8, ratio: 4.5},
		"10,without-deletes": {rate: 10, noDelete: true, hours: 8, ratio: 4.2},
		"10,encrypted":       {rate: 10, encrypted: true, hours: 8, ratio: 16},
	} {
		t.Run(name, func(t *testing.T) {
			if !c.quick {
				long.Skip(t, "it plays for hours")
			}
			long.Sample(t, c.rate == 0)
			synctest.Test(t, c.run)
		})
	}
}

func (c costCase) run(t *testing.T) {
	bucket, delay := &fakestore.Bucket{Latency: 30 * time.Millisecond}, cmp.Or(c.delay, fakestore.DefaultDelay)
	if c.noDelete {
		bucket.SetHook(fakestore.Refuse("DELETE", fs.ErrPermission))
	}
	o := savepoint.Options{Backup: backup.Options{Target: bucket, Delay: delay}, NoVerify: true, Logger: slog.New(slog.DiscardHandler)}
	o.Journal = 1 << 20 // A journal that grows would count as growth of the data.
	if c.encrypted {
		keys := filepath.Join(t.TempDir(), "keys")
		require.NoError(t, os.WriteFile(keys, fmt.Appendf(nil, "1 %0*x\n", 2*encryption.SecretLen, 1), 0o600))
		o.Encryption = encryption.File(keys)
	}
	db, err := savepoint.Open(filepath.Join(t.TempDir(), "games.db"), &o)
	require.NoError(t, err)
	defer db.Close()
	play := bots(t, db, c.rate)
	play(5 * time.Minute)
	// The file grows only at checkpoints, so a run with fewer moves would understate its growth.
	shortest := 610 / cmp.Or(c.rate, 10)
	before, minutes := db.Stats().FileBytes, long.N(t, shortest, 60*c.hours)
	used := bucket.During(func() { play(time.Duration(minutes) * time.Minute) })
	growth := float64(db.Stats().FileBytes - before)

	hourly := func(n int) float64 { return 60 * float64(n) / float64(minutes) }
	price := 730 * (5*hourly(used.Put+used.List) + 0.4*hourly(used.Get)) / 1e6
	t.Logf("per hour: %.0f PUT, %.0f LIST, %.0f GET, %.0f DELETE, %.2f MB up, %.2f MB down; $%.2f a month",
		hourly(used.Put), hourly(used.List), hourly(used.Get), hourly(used.Delete), hourly(used.Up)/1e6, hourly(used.Down)/1e6, price)
	if c.rate == 0 {
		assert.Less(t, price, 0.25)
		return
	}
	t.Logf("the file grows by %.2f MB per hour; uploaded per byte: %.2f, of which the log is %.2f",
		hourly(int(growth))/1e6, float64(used.Up)/growth, float64(used.LogUp)/growth)
	assert.LessOrEqual(t, hourly(used.LogPut), 1.03*float64(time.Hour/delay))
	assert.LessOrEqual(t, float64(used.Up)/growth, c.ratio)
}

// bots returns a function that plays games for a time, with moves at random times at an average
// rate per second. Each table moves about every three seconds.
func bots(t *testing.T, db *savepoint.DB, rate int) (play func(time.Duration)) {
	if rate == 0 {
		return time.Sleep
	}
	store, err := savepoint.Register(db, stored.Kind())
	require.NoError(t, err)
	rng, finished := rand.New(rand.NewPCG(1, 1)), make([]int, 3*rate)
	return func(d time.Duration) {
		for end := time.Now().Add(d); time.Now().Before(end); {
			table := rng.IntN(len(finished))
			_, err := store.Update(t.Context(), fmt.Sprintf("table-%d-game-%d", table, finished[table]), func(m *savepoint.Machine[game.Game]) error {
				err := m.Append(stored.Event(game.Next(m.State(), rng)))
				if m.State().Phase == game.GameOver {
					finished[table]++
				}
				return err
			})
			require.NoError(t, err)
			time.Sleep(time.Duration(rng.ExpFloat64() * float64(time.Second) / float64(rate)))
		}
	}
}
