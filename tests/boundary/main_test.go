// Package boundary_test tests what the compiler cannot check between the root package and the
// packages below it: public types that pass as any or are recognized by reflection, functions that
// are wrapped, and the names of methods in messages.
package boundary_test

import (
	"testing"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

func TestMain(m *testing.M) { dbtest.Main(m) }

// started is the first event of the machine "a".
var started = document.Transition{Action: "start", To: "playing", Update: map[string]any{"host": "ann"}}

// openRooms opens a new database with the document kind "room", and creates its machine "a".
func openRooms(t *testing.T, path string, o savepoint.Options) *savepoint.Store[savepoint.Doc] {
	t.Helper()
	rooms := dbtest.OpenKind(t, path, o, document.Kind("room"))
	dbtest.AppendAll(t, rooms, "a", started)
	return rooms
}
