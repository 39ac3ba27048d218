package registration

import (
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
)

// newerMinorAdvice says how k can take over from a newer minor version. The operator may have run
// the command rollback already, because a kill of the newer release takes that back.
func newerMinorAdvice(k *core.Kind) string {
	advice := "start the newer release if it has stopped, and " + kindnote.CommandAdvice + ", even if you have run it before"
	if k.Fields.LacksEvent {
		return advice
	}
	effect := "let this release take the data as it is"
	if len(k.Fields.Lost)+len(k.Fields.LostPhases) > 0 {
		effect = "accept the loss of what this release lacks"
	}
	advice += "; if you cannot, " + effect + acceptAdvice(k)
	if k.ReplaysApply() {
		advice += "; it then applies its own rules to any unrecorded moves that no snapshot follows, which can change results"
	}
	return advice
}
