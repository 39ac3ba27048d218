package handover

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/pace"
)

// Both processes make the checks in this file, because either may be a release that lacks them.

var errOtherNetwork = errors.New("the two processes are in different network namespaces (containers), so the new one cannot use the listening socket of the old one")

// checkSurvival returns an error if the exit of the process old would kill the process next. The
// PID of a process in another container is 0.
func checkSurvival(old, next int) error {
	if old == 1 && next > 1 {
		return errors.New("the old process is PID 1, so its exit would stop the container: replace the container, or run the server under a supervisor")
	}
	return nil
}

// canReach reports whether this process's clients can reach the listener that welcome describes.
func (p *process) canReach(old *peer, welcome message) bool {
	if welcome.Reachable != nil {
		return *welcome.Reachable
	}
	// Listen may return a socket from another network on purpose, as in socket activation.
	return (p.Listen != nil && old.pid != 0) || !absentHere(welcome.Local)
}

// awaitStop waits until the old process, which is in another network, stops serving. This process
// could take the file and listen for itself, but clients are still sent to the old container, and
// a restart policy would start that container again, which would then take the file back.
func (p *process) awaitStop(ctx context.Context, deadline time.Time) error {
	p.Logger.Info("handover: waiting until the old process is stopped", "reason", errOtherNetwork)
	for p.served() {
		if time.Now().After(deadline) {
			return fmt.Errorf("take over %s: %w: %w; stop the old process first, or raise LockTimeout", p.Path, savepoint.ErrLocked, errOtherNetwork)
		}
		if err := pace.Rest(ctx, 50*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}
