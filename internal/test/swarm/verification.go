package swarm

import (
	"slices"

	"github.com/liap-tui/savepoint/internal/bridge"
)

// checkVerification runs the next pass of the background verification, which in a recorded kind
// starts in the middle of the logs. Whatever it finds is a warning in the log, which fails the run.
// Whether it finds an undeclared change depends on where its passes have got to, so that is skipped.
func (w *world) checkVerification() {
	mayDiverge := func(n name) bool { return w.mayDiverge(w.Model[n]) }
	if w.on("recorded") && !slices.ContainsFunc(w.Model.names(), mayDiverge) {
		w.must("the background verification", bridge.Of(w.db).VerifyNext(ctx))
	}
}
