package swarm

import (
	"time"

	"github.com/liap-tui/savepoint/internal/service/projection"
)

// A purge waits in vain for the projections that opLag holds, and the swarm runs in real time.
func init() { projection.MaxPurgeWait = 50 * time.Millisecond }
