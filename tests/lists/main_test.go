// Package lists_test tests lists, labels, the games in play and the passes over large kinds.
package lists_test

import (
	"testing"

	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

func TestMain(m *testing.M) { dbtest.Main(m) }
