package swarm

import (
	"errors"
	"slices"
	"strings"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
)

// reusingGame is the state of a mistaken successor of version 2. It has a new field Gold, and no
// migration of the state, so it would read the Gold of version 1.
type reusingGame struct {
	Core        core
	Index       index
	Extra       plain[prize]
	Coins, Gold int64
}

type (
	reusingMove move2[plain[prize]]
	reusingEarn earn2[plain[prize]]
)

func (reusingMove) Apply(*reusingGame, sp.Meta) error { return nil }
func (reusingEarn) Apply(*reusingGame, sp.Meta) error { return nil }

// tryRetiredField checks that Register rejects reusingGame for kind k once both versions 1 and 2
// have written to it. The rest of the run shows that the attempt has changed nothing.
func (w *world) tryRetiredField(k int) {
	if !w.on("retiredfield") || w.Version != 2 || w.Previous > 0 {
		return
	}
	name := w.kindName(k)
	n, _, err := kindnote.Read(ctx, bridge.Of(w.db).Engine(), name)
	w.must("read the note of a kind", err)
	states := slices.DeleteFunc(n.Shapes, func(s kindnote.Shape) bool { return s.Event != "" || len(s.Versions) == 0 })
	if len(states) != 2 || !strings.Contains(states[0].Text, "Gold:") || !strings.Contains(states[1].Text, "Coins:") {
		return
	}
	kinds, err := w.db.Kinds(ctx)
	w.must("Kinds", err)
	// After a rollback to version 1, Gold is in use again, and only deleted games have version 2.
	if !slices.ContainsFunc(kinds, func(i sp.KindInfo) bool { return i.Name == name && i.Versions[schemaVersion(2)] > i.Deleted }) {
		return
	}
	_, err = sp.Register(w.db, sp.Kind[reusingGame]{
		Name: name, Version: sp.V(2, 1, 0),
		Events:     sp.Events[reusingGame]{"move": reusingMove{}, "earn": reusingEarn{}},
		Unrecorded: true,
		Migrations: slices.DeleteFunc(migrationsOf[plain[prize]](false), func(m sp.Migration) bool {
			return m.Event == "" || m.To != schemaVersion(2)
		}),
	})
	if !errors.As(err, new(*sp.KindError)) || !strings.Contains(err.Error(), "the new field Gold") {
		w.fail("Register does not report a reused field name", "%v", err)
	}
	w.use("retiredfield")
}
