// Package read_test tests reads: a game's history, feeds, queries and lists, and that all
// persistence strategies give the same results.
package read_test

import (
	"testing"

	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

func TestMain(m *testing.M) { dbtest.Main(m) }
