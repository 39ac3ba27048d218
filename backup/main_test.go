package backup_test

import (
	"testing"

	"github.com/liap-tui/savepoint/internal/test/fakestore"
)

func TestMain(m *testing.M) { fakestore.Main(m) }
