package migration

import (
	"context"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
)

// The previous release is rehearsed before Close has paid the debts. This file shows it what it will
// find afterwards, without storing anything.

// AsClosed returns e, an engine of db, with the notes and counts that Register will find once db has
// closed. They differ only after the command rollback.
func AsClosed(db *core.DB, e engine.Engine) engine.Engine { return closedView{e, db} }

// closedView implements contract.Layer.
type closedView struct {
	engine.Engine
	db *core.DB
}

func (v closedView) Inner() engine.Engine { return v.Engine }

// promised returns the consent that Close will store for k, or nil, and the version of its states.
func promised(k *core.Kind) (c *kindnote.Consent, version uint64) {
	if r := rollbackOf(k); r != nil && r.debt != nil {
		return r.debt.consent.Load(), r.Target()
	}
	return nil, 0
}

func (v closedView) Note(ctx context.Context, name string) ([]byte, error) {
	b, err := v.Engine.Note(ctx, name)
	for _, k := range v.db.Kinds.All() {
		c, _ := promised(k)
		if c == nil || b == nil || err != nil || name != kindnote.Name(k.StoredName) {
			continue
		}
		n, err := kindnote.Parse(b)
		if err != nil {
			return nil, err
		}
		n.SetConsent(c.With(n.Consent()))
		return codec.Marshal(&n)
	}
	return b, err
}

func (v closedView) Counts(ctx context.Context) ([]engine.Count, error) {
	counts, err := v.Engine.Counts(ctx)
	counts = slices.Clone(counts)
	for _, k := range v.db.Kinds.All() {
		c, version := promised(k)
		for i := range counts {
			if c != nil && counts[i].Kind == k.Number && !counts[i].Deleted {
				counts[i].Schema = min(counts[i].Schema, version)
			}
		}
	}
	return counts, err
}

// HandedBack returns what Close would store for a machine that it [Owes], whose live state after
// record seq is st.
func HandedBack(k *core.Kind, id string, seq uint64, st any) (version uint64, state []byte, err error) {
	version = k.PackedVersion
	if r := rollbackOf(k); r != nil {
		version = r.Target()
	}
	now, err := k.Encode(k.Value(st))
	if err != nil {
		return 0, nil, err
	}
	c, err := ConvertBack(&core.Upcaster{Kind: k, ID: id}, seq, savepoint.UnpackVersion(version), now)
	return version, c.old, err
}
