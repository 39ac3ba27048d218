// Package repo_test checks the repository itself: its documentation, imports and conventions.
package repo_test

import (
	"os"
	"testing"

	"github.com/liap-tui/savepoint/internal/test/long"
)

func TestMain(m *testing.M) { os.Exit(long.Run(m)) }

// inRoot changes to the root of the module. Every test in this package starts with it. TestMain
// cannot do this for them: go test would not see that change of directory, would watch the wrong
// files, and would reuse a cached result after the docs have changed.
func inRoot(t *testing.T) { t.Chdir("../..") }
