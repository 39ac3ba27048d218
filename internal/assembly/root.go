package assembly

import (
	"github.com/liap-tui/savepoint/internal/config"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/history"
)

// Root converts between types of the root package and their internal counterparts, for package
// bridge. The root sets the functions during initialization. Its types cannot be named here, so
// they pass as any.
var Root struct {
	PublicDB      func(*core.DB) any        // returns a *savepoint.DB
	PublicOptions func(*config.Options) any // returns a *savepoint.Options
	Options       func(any) *config.Options // takes a *savepoint.Options
	Point         func(any) history.Point   // takes a savepoint.Point
	Machine       func(any) *core.Borrowed  // takes a *savepoint.Machine
}
