// Package kinds_test tests registration, migrations, rollbacks and rehearsals.
package kinds_test

import (
	"testing"

	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

func TestMain(m *testing.M) { dbtest.Main(m) }
