//go:build slow

package write_test

import (
	"fmt"
	"hash/crc32"
	"math"
	"math/rand/v2"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

type (
	mural struct {
		Layer []byte
		Sum   uint32 // of all layers so far
	}
	coated struct{ Layer []byte }
)

func (e coated) Apply(m *mural, _ savepoint.Meta) error {
	m.Layer, m.Sum = e.Layer, crc32.Update(m.Sum, crc32.IEEETable, e.Layer)
	return nil
}

var murals = savepoint.Kind[mural]{Name: "mural", Events: savepoint.Events[mural]{"coated": coated{}, "dried": dried{}}, Unrecorded: true}

// A limit of 64 MiB leaves 18 MiB for the cache, 2 MiB for the queue and 4 MiB for the memtable.
// The games together outgrow the cache, and the first one's moves are larger than the other two.
func TestMemoryLimit_ChangesNoResult(t *testing.T) {
	long.Sweep(t)
	const games, limit = 40, 64 << 20
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	opt := savepoint.Options{MaxEvent: 8 << 20}
	play := func(limit int64) (displaced int64) {
		debug.SetMemoryLimit(limit)
		path, random := dbtest.NewPath(t), rand.NewChaCha8([32]byte{})
		var sums [games]uint32
		check := func(s *savepoint.Store[mural]) {
			for g, sum := range sums {
				assert.Equal(t, sum, dbtest.Load(t, s, fmt.Sprint(g)).Value.Sum, "game %d", g)
			}
		}
		dbtest.WithKind(t, path, opt, murals, func(s *savepoint.Store[mural]) {
			var acks []*savepoint.Ack
			for move := range 2 * games {
				g, size := move%games, 256<<10
				if g == 0 {
					size = 5 << 20
				}
				layer := make([]byte, size)
				random.Read(layer)
				sums[g] = crc32.Update(sums[g], crc32.IEEETable, layer)
				acks = append(acks, s.Go(t.Context(), fmt.Sprint(g), coated{layer}))
			}
			for _, ack := range acks {
				require.NoError(t, ack.Err())
			}
			check(s)
			displaced = dbtest.CacheStats(s.DB()).Evicted + dbtest.CacheStats(s.DB()).Demoted
		})
		dbtest.WithKind(t, path, opt, murals, check)
		return displaced
	}
	assert.Positive(t, play(limit), "the cache is smaller")
	assert.EqualValues(t, limit/8, backup.Options{Directory: t.TempDir()}.WithDefaults("games.db").Memory)
	assert.Zero(t, play(math.MaxInt64), "the usual cache holds all games")
}

// A limit of 64 MiB leaves 8 MiB for the changes that wait for the backup.
func TestMemoryLimit_LargeMoveLeavesNoGap(t *testing.T) {
	long.Sweep(t)
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(64 << 20))
	opt := savepoint.Options{MaxEvent: 10 << 20, Backup: backup.Options{Target: backup.Dir(t.TempDir())}}
	s := dbtest.OpenKind(t, dbtest.NewPath(t), opt, murals)
	layer := make([]byte, 9<<20)
	rand.NewChaCha8([32]byte{}).Read(layer)
	dbtest.AppendAll(t, s, "a", coated{}, coated{layer})
	dbtest.AppendAll(t, s, "b", coated{})
	assert.Zero(t, s.DB().Stats().Continuous.Dropped)
}
