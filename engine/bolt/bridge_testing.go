package bolt

import (
	"context"
	"os"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge/boltbridge"
)

// These functions serve the tests of other packages. Package boltbridge documents them.
func init() {
	boltbridge.HoldCheckpoint, boltbridge.OpenComparing = holdCheckpoint, openWithHeldComparison
}

func holdCheckpoint(e engine.Engine) (end func()) {
	j := e.(*Engine).journal
	j.checkpointing.Lock()
	return j.checkpointing.Unlock
}

func openWithHeldComparison(path string) (_ engine.Engine, proceed func(), _ error) {
	held := make(chan struct{})
	c := config{fullCheckBytes: 1, maxHeadsAtOpen: 1, journalBytes: 64 << 10, resumeBytes: 1, changeSlack: time.Hour}
	c.seams.isOriginal = func([]byte, *os.File) (original, known bool) { return true, true }
	c.seams.bootID = func() uint64 { return 7 }
	c.seams.compareHeads = func(ctx context.Context) {
		select {
		case <-held:
		case <-ctx.Done():
		}
	}
	e, err := openWith(path, c)
	if err != nil {
		return nil, nil, err
	}
	return e, func() { close(held) }, nil
}
