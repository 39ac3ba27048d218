// Package repo_test checks the repository itself: its documentation, imports and conventions.
package repo_test

import (
	"log"
	"os"
	"testing"

	"github.com/liap-tui/savepoint/internal/test/long"
)

// TestMain runs the tests in the root of the module, whose files they read.
func TestMain(m *testing.M) {
	if err := os.Chdir("../.."); err != nil {
		log.Fatal(err)
	}
	os.Exit(long.Run(m))
}
