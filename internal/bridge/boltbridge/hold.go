package boltbridge

import "github.com/liap-tui/savepoint/engine"

// These functions let tests hold up an engine's background work. Package bolt sets them.
var (
	// HoldCheckpoint acts like a checkpoint of a *bolt.Engine that runs until end is called.
	HoldCheckpoint func(e engine.Engine) (end func())
	// OpenComparing opens a file as if it were large, and holds the comparison of its heads until
	// proceed is called.
	OpenComparing func(path string) (e engine.Engine, proceed func(), err error)
)
