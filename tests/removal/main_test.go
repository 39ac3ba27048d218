// Package removal_test tests how data is removed or made unreadable: retention, compaction,
// archives, deletion, vacuums, encryption, erasure and redaction. It also covers how Redact and
// Rebuild treat the records of the command set.
package removal_test

import (
	"testing"

	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

func TestMain(m *testing.M) { dbtest.Main(m) }
