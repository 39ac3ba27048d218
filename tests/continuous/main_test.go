// Package continuous_test tests package backup with a running database. It is a package of its own
// because it shortens the delays of all backups in the process.
package continuous_test

import (
	"testing"

	"github.com/liap-tui/savepoint/internal/test/fakestore"
)

func TestMain(m *testing.M) { fakestore.Main(m) }
