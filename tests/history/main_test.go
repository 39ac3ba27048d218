// Package history_test tests reading the past: events, points in time, undo, previews, feeds,
// watchers and queries.
package history_test

import (
	"testing"

	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

func TestMain(m *testing.M) { dbtest.Main(m) }
