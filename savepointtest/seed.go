package savepointtest

import (
	"testing"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
)

// FixSeed makes the random numbers from Meta.Rand the same in every run of the test, both in Apply
// and in Check. It affects all events that are appended to db until the test ends. Call it again
// after reopening a database.
//
// The random numbers for a record depend only on seed, the kind's name, the machine's ID and the
// record's sequence number. They are therefore reproducible even if the test writes to several
// machines concurrently. A rejected event uses up no sequence number, so it gets the same random
// numbers when it is retried. The numbers also repeat for a machine that is removed with Purge and
// then created again. Check and Apply get different numbers.
//
// Each record still stores its own random seed, so the database replays correctly without FixSeed.
func FixSeed(t testing.TB, db *savepoint.DB, seed uint64) {
	bridge.Of(db).FixSeed(&seed)
	t.Cleanup(func() { bridge.Of(db).FixSeed(nil) })
}
