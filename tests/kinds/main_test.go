// Package kinds_test tests registration, migrations and rehearsals, the checks that a live state
// equals its replay, and the rebuild of one that does not.
package kinds_test

import (
	"testing"

	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

func TestMain(m *testing.M) { dbtest.Main(m) }
