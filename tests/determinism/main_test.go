// Package determinism_test tests the checks that a live state equals its replay, and the rebuild of
// one that does not.
package determinism_test

import (
	"testing"

	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

func TestMain(m *testing.M) { dbtest.Main(m) }
