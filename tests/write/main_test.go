// Package write_test tests writes: appends, updates, transactions, keys, conflicts, metadata and
// the cache. It also covers the callbacks that they run, the writes of timers, and databases that
// several servers write to.
package write_test

import (
	"testing"

	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

func TestMain(m *testing.M) { dbtest.Main(m) }
