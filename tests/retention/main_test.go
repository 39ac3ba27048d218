// Package retention_test tests retention, compaction, archives, deletion, redaction and vacuums.
package retention_test

import (
	"testing"

	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

func TestMain(m *testing.M) { dbtest.Main(m) }
