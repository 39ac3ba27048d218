// Package operations_test tests operating a database: settings, opening and closing, monitoring,
// backups and mirrors, and how corrupt data is detected, contained, recovered and salvaged.
package operations_test

import (
	"testing"

	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

func TestMain(m *testing.M) { dbtest.Main(m) }
