package compat

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/keep"
)

const (
	Repeated = "again"  // the idempotency key of an earlier write to each table
	Reader   = "reader" // the name of the feed reader
)

// A script collects the errors of calls that must succeed.
type script struct {
	context.Context
	err error
}

func (c *script) did(what string, err error) {
	if err != nil {
		c.err = errors.Join(c.err, fmt.Errorf("%s: %w", what, err))
	}
}

func (c *script) wrote(_ savepoint.Head, err error) { c.did("write", err) }

// Play fills an empty database with everything that an application can store. It does not close the
// database, so that the caller may kill the process instead.
func Play(ctx context.Context, db *savepoint.DB, erasable bool) error {
	c := &script{Context: ctx}
	g := &Games{DB: db, stores: new(stores)}
	if err := g.registerTables(erasable); err != nil {
		return err
	}
	for _, s := range storesOf(g).tables {
		c.play(s)
	}
	c.did("update of two machines", db.Update(ctx, func(tx *savepoint.Tx) error {
		for _, s := range storesOf(g).tables[:2] {
			m, err := s.In(tx, "both")
			if err != nil {
				return err
			}
			if err := m.Append(joined{"ann"}, played{Card: "one for both"}); err != nil {
				return err
			}
		}
		return nil
	}, savepoint.Key("both"), savepoint.By("ann")))

	rooms, err := savepoint.Register(db, roomKind())
	if err != nil {
		return err
	}
	for i := range 5 {
		c.wrote(rooms.Append(ctx, "lobby", document.Transition{Action: "open", To: "open", Payload: int64(i),
			Update: map[string]any{"guests": []any{"ann", int64(i), 1.5, true, nil}, "since": time.Unix(1e9, 0).UTC(), "doors": map[int64]any{int64(i): "shut"}}}))
	}
	c.wrote(rooms.Append(ctx, "lobby", document.Update{Set: map[string]any{"guests": nil}, Remove: []string{"since"}, Reason: "closing"}))

	coins, err := savepoint.Register(db, oldPurse)
	if err != nil {
		return err
	}
	for i := range 6 {
		c.wrote(coins.Append(ctx, "of old", earned{i}))
		c.wrote(coins.Append(ctx, "used since", earned{i}))
	}

	realms, err := keep.Register(db, realmKind)
	if err != nil {
		return err
	}
	won := c.playRealm(realms, "won")
	won.Phase = "won"
	c.wrote(realms.Save(ctx, "won", won))

	c.beginDuels(db)
	return c.err
}

// play writes the machines of one Table kind. Hybrid kinds get every scenario, and the other
// strategies get a subset.
func (c *script) play(s *savepoint.Store[Table]) {
	begin := func(id string, moves int) {
		c.wrote(s.Append(c, id, joined{"ann"}, savepoint.By("ann"), savepoint.Because("friends"), savepoint.Tag("first", "friendly")))
		c.wrote(s.Append(c, id, joined{"bob"}, savepoint.By("system"), savepoint.Key(Repeated)))
		for i := range moves {
			c.wrote(s.Append(c, id, played{Card: fmt.Sprint("card ", i), Points: i, Extra: map[string]any{"luck": i, "of": id}},
				savepoint.By("bob"), savepoint.Cause("turn"), savepoint.Correlation(fmt.Sprint("request ", i))))
		}
	}
	begin("long", 10)
	st, err := s.Load(c, "long")
	c.did("load", err)
	st.Value.Pot = 1000
	c.wrote(s.Save(c, "long", st.Value, savepoint.IfSeq(st.Seq), savepoint.OriginAdmin))
	_, err = s.Snapshot(c, "long", savepoint.Tag("kept"), savepoint.Because("the end of the year"))
	c.did("snapshot", err)
	c.wrote(s.Append(c, "long", played{Card: "after all"}, savepoint.OriginTimeout))
	begin("deleted", 2)
	c.wrote(s.Delete(c, "deleted", savepoint.By("ann"), savepoint.Key("delete")))
	if s.Kind() == "table snapshot_only" {
		return
	}

	begin("mended", 4)
	c.wrote(s.Mark(c, "mended", 6, errors.New("a bad move")))
	_, err = s.Recover(c, "mended", savepoint.RecoverOptions{To: savepoint.BeforeError(), Reason: "the move was bad", Actor: "admin"})
	c.did("recover", err)
	c.wrote(s.Append(c, "mended", played{Card: "a better one"}))
	c.wrote(s.Update(c, "mended", func(m *savepoint.Machine[Table]) error { return m.RevertTo(savepoint.AtSeq(3)) }))
	c.did("redact", s.Redact(c, "mended", []uint64{4}, func(r *savepoint.Record[Table]) error {
		e := r.Event.(played)
		e.Card = "of somebody"
		r.Event, r.Actor = e, ""
		return nil
	}))
	if s.Kind() != "table hybrid" && s.Kind() != "secret table" {
		return
	}

	begin("begun anew", 1)
	c.wrote(s.Delete(c, "begun anew"))
	c.wrote(s.Append(c, "begun anew", joined{"eve"}))
	begin("purged", 2)
	c.did("purge", s.Purge(c, "purged"))
	begin("finished", 3)
	c.wrote(s.Append(c, "finished", ended{}))
	c.wrote(s.Fork(c, "long", savepoint.Latest(), "forked"))
	begin("compacted", 6)
	_, err = s.Compact(c, "compacted", savepoint.AtSeq(4))
	c.did("compact", err)
}

// GoOn makes further writes after the database has been reopened with version 2 of the purse kind.
func (g *Games) GoOn(ctx context.Context) error {
	c := &script{Context: ctx}
	for _, s := range storesOf(g).tables {
		c.wrote(s.Append(ctx, "long", played{Card: "on the next day"}))
	}
	c.wrote(storesOf(g).purses.Append(ctx, "used since", paid{"silver", 3}))
	c.wrote(storesOf(g).purses.Append(ctx, "of today", paid{"silver", 4}))
	c.did("feed position", g.DB.SaveFeedPos(ctx, Reader, 20))
	return c.err
}

// Endless writes to two machines until an error occurs, and calls wrote after each write.
func (g *Games) Endless(ctx context.Context, wrote func()) error {
	for {
		for _, id := range []string{"mended", "compacted"} {
			if _, err := storesOf(g).tables[0].Append(ctx, id, played{Card: "one more"}); err != nil {
				return err
			}
			wrote()
		}
	}
}
