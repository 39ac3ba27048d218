// Package callbacks_test tests calls into the application's code that panic, block or call the
// database, and the texts of errors.
package callbacks_test

import (
	"testing"

	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

func TestMain(m *testing.M) { dbtest.Main(m) }
