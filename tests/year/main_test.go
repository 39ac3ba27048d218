// Package year_test runs a server on a file for a simulated year. It is a package of its own
// because it measures the heap and the goroutines of the process.
package year_test

import (
	"testing"

	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

func TestMain(m *testing.M) { dbtest.Main(m) }
