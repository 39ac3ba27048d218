// Package strategy_test tests the persistence strategies, snapshots and revisions, and that they
// all give the same results.
package strategy_test

import (
	"testing"

	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

func TestMain(m *testing.M) { dbtest.Main(m) }
