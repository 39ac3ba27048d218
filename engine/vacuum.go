package engine

import (
	"time"
)

// VacuumReport is the result of [File.Vacuum]: the size of the file in bytes before and after
// the vacuum, and how long the vacuum took.
type VacuumReport struct {
	Before, After int64 // size of the file
	Took          time.Duration
	Paused        time.Duration // how long writers were blocked
}
