// Package repairs_test tests how Redact and Rebuild treat the records of the command set.
package repairs_test

import (
	"testing"

	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

func TestMain(m *testing.M) { dbtest.Main(m) }
