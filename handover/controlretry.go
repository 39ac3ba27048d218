package handover

import (
	"context"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/pace"
)

// retryControl keeps trying to create the handover socket if resume could not, as on a full disk.
// The caller must call stop before it uses p.control or closes the database.
func (p *process) retryControl(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	db := bridge.Of(p.term.db)
	var retrying sync.WaitGroup
	retrying.Go(func() {
		for p.noControl != nil && pace.Rest(ctx, time.Second) == nil {
			p.noControl = p.openControl()
			db.SetHandoverError(p.noControl)
			if p.noControl == nil {
				p.Logger.Info("handover: created the handover socket; deploys work again")
			}
		}
	})
	return func() {
		cancel()
		retrying.Wait()
	}
}
