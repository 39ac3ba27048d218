package engine

import (
	"context"
	"time"
)

// A Vacuumer is an Engine that can reclaim the free space in its database while it is in use.
type Vacuumer interface {
	// Vacuum replaces the database with one that has the same contents and almost no free space.
	// Reads and commits continue in the meantime, except that commits wait briefly at the end. rate
	// is the maximum number of bytes copied per second; 0 means no limit.
	//
	// A crash leaves either the old database or the new one, intact. If Vacuum fails or ctx is
	// done, the old database remains in use, unless the error matches ErrStopped. That error means
	// that the engine has switched to the complete new database, but cannot be sure that the switch
	// would survive a restart. The engine therefore accepts no more writes.
	Vacuum(ctx context.Context, rate int64) (VacuumReport, error)
}

// VacuumReport is the result of [Vacuumer.Vacuum]: the size of the file in bytes before and after
// the vacuum, and how long the vacuum took.
type VacuumReport struct {
	Before, After int64 // size of the file
	Took          time.Duration
	Paused        time.Duration // how long writers were blocked
}
