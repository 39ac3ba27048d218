// Package corruption_test tests how corrupt data is detected, contained, recovered and salvaged.
package corruption_test

import (
	"testing"

	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

func TestMain(m *testing.M) { dbtest.Main(m) }
