package savepointtest

import (
	"testing"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
)

// FixSeed makes Meta.Rand return the same numbers on every run, in Apply and in Check, for all
// events that are appended to db until the test ends. Call it again after reopening a database.
//
// The numbers of a record depend only on seed, the kind's name, the machine's ID and the record's
// sequence number, so machines may be played concurrently. It follows that a rejected event gets
// the same numbers when it is retried, and so does a machine that is purged and played again. Check
// and Apply get different numbers.
//
// Records store their seeds as usual, so a database replays correctly without FixSeed.
func FixSeed(t testing.TB, db *savepoint.DB, seed uint64) {
	bridge.Of(db).FixSeed(&seed)
	t.Cleanup(func() { bridge.Of(db).FixSeed(nil) })
}
