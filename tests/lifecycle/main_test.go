// Package lifecycle_test tests options, settings, and opening and closing a database.
package lifecycle_test

import (
	"testing"

	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

func TestMain(m *testing.M) { dbtest.Main(m) }
