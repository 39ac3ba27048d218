//go:build slow

package write_test

import (
	"fmt"
	"testing"
	"unsafe"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

func passAs(t *testing.T, s passStore, player, n int) {
	s.Go(t.Context(), "g", turnPassed{}, savepoint.By(fmt.Sprint(player)), savepoint.Key(fmt.Sprint(player, "/", n)))
}

func repeats(t *testing.T, s passStore, player, n int) bool {
	return dbtest.Succeeds[savepoint.Head](t)(s.Append(t.Context(), "g", turnPassed{}, savepoint.By(fmt.Sprint(player)), savepoint.Key(fmt.Sprint(player, "/", n)))).Repeated
}

func TestKey_LatestOfEachPlayer(t *testing.T) {
	for _, strategy := range dbtest.Strategies {
		at, k := dbtest.Somewhere(t), passKind(strategy)
		dbtest.Use(t, at, k, func(s passStore) {
			passAs(t, s, 0, 0)
			passAs(t, s, 0, 1)
			for n := range 1400 {
				passAs(t, s, 1+n%300, n)
			}
			assert.False(t, repeats(t, s, 1, -1))
			assert.True(t, repeats(t, s, 0, 1))
			bridge.Of(s.DB()).EvictAll()
			assert.True(t, repeats(t, s, 0, 1), "after an eviction")
			if strategy != savepoint.SnapshotOnly {
				dbtest.Must(t)(s.Compact(t.Context(), "g", savepoint.Latest()))
			}
		})
		dbtest.Use(t, at, k, func(s passStore) {
			assert.True(t, repeats(t, s, 0, 1), "after a restart")
			assert.False(t, repeats(t, s, 0, 0), "only the latest")
		})
	}
}

func TestKey_BoundOnPlayers(t *testing.T) {
	dbtest.Use(t, dbtest.Somewhere(t), passKind(savepoint.EventSourced), func(s passStore) {
		for player := range 1025 {
			passAs(t, s, player, 0)
		}
		for n := range 256 {
			passAs(t, s, -1, n)
		}
		dbtest.Must(t)(s.Compact(t.Context(), "g", savepoint.Latest()))
		assert.True(t, repeats(t, s, 1, 0), "1,024 others have moved")
		assert.False(t, repeats(t, s, 0, 0))
	})
}

// An export, like an earlier release, does not store which keys belong to the same player.
func TestKey_PlayersOfAnImport(t *testing.T) {
	path, k := dbtest.NewPath(t), passKind(savepoint.Hybrid)
	dbtest.WithKind(t, path, savepoint.Options{}, k, func(s passStore) {
		passAs(t, s, 0, 0)
		passAs(t, s, 1, -1)
		dbtest.Must(t)(s.Compact(t.Context(), "g", savepoint.Latest()))
	})
	s := dbtest.OpenKind(t, dbtest.Reimport(t, path, k), savepoint.Options{}, k)
	for n := range 300 {
		passAs(t, s, 1, n)
	}
	assert.True(t, repeats(t, s, 0, 0))
	assert.False(t, repeats(t, s, 1, -1))
}

func TestKey_IsCopied(t *testing.T) {
	dbtest.Use(t, dbtest.Somewhere(t), passKind(savepoint.Hybrid), func(s passStore) {
		buffer := []byte("1")
		for _, buffer[0] = range []byte("121") {
			dbtest.Must(t)(s.Append(t.Context(), "g", turnPassed{}, savepoint.Key(unsafe.String(&buffer[0], 1))))
		}
		assert.EqualValues(t, 2, dbtest.Load(t, s, "g").Seq)
	})
}
