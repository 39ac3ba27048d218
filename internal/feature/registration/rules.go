package registration

import (
	"context"
	"slices"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
)

// A RulesCheck replays stored moves with a kind, and returns why the kind must be rejected. Package
// rehearsal implements it.
type RulesCheck func(context.Context, *core.DB, *core.Kind) (problems []string)

// checkRules runs the RulesCheck if the database shows that this program is a new one. A replay can
// also differ because Apply is not deterministic or reads data that changes, and that must never
// keep a server from restarting. A database without programs, as after an import, shows nothing.
func (c *checker) checkRules(ctx context.Context, k *core.Kind) ([]string, error) {
	rehearsed := c.db.HandedOver || core.Attached[acceptedRules](c.db).all
	goesBack := (k.RolledBack && c.completes && !k.Reuses(k.PackedVersion)) || k.Fields.Accepted.Mentions(k.Name)
	if k.Untyped() || c.isTool() || c.probe != nil || c.db.Writable() != nil || rehearsed || goesBack {
		return nil, nil
	}
	programs, err := kindnote.ReadPrograms(ctx, c.db.Notes, k.StoredName)
	if err != nil || len(programs.Accepted) == 0 || slices.Contains(programs.Accepted, c.program) {
		return nil, err
	}
	startProcessors(c.db) // The check leaves out the moves of another processor.
	return c.rules(ctx, c.db, k), nil
}

// acceptedRules is attached to a database.
type acceptedRules struct{ all bool }

// AcceptRules makes Register accept any rules, as it does if its sample does not show the change.
func AcceptRules(db *core.DB) { core.Attached[acceptedRules](db).all = true }
