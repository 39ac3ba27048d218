package compat

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/report"
)

// A Guild is a game whose version 2 is rolled back. Stored files depend on the types and kinds in
// this file, and their tests on what PlayRollback does.
type Guild struct {
	Gold  int
	Motto string // Version 1 lacks this field.
}

type oldGuild struct{ Gold int }

type (
	oldDonated struct{ Gold int }
	donated    struct{ Gold int }
	chose      struct{ Motto string }
)

func (e oldDonated) Apply(g *oldGuild, _ savepoint.Meta) error { g.Gold += e.Gold; return nil }
func (e donated) Apply(g *Guild, _ savepoint.Meta) error       { g.Gold += e.Gold; return nil }
func (e chose) Apply(g *Guild, _ savepoint.Meta) error         { g.Motto = e.Motto; return nil }

// Secret is the motto of the game "secret" of each kind. It is stored nowhere else.
const Secret = "zq-marker"

var guildV1, guildV2 = savepoint.V(1, 0, 0), savepoint.V(2, 0, 0)

// A GuildKind describes how a kind of guilds is stored and rolled back.
type GuildKind struct {
	Name     string
	Strategy savepoint.Strategy
	Keep     bool // It is stored with package keep.
	Restore  bool // It has no Down, and is rolled back with Restore and TakeBack.
}

// GuildKinds lists the kinds that PlayRollback writes.
var GuildKinds = []GuildKind{
	{Name: "down hybrid", Strategy: savepoint.Hybrid},
	{Name: "down events", Strategy: savepoint.EventSourced},
	{Name: "down snapshots", Strategy: savepoint.SnapshotOnly},
	{Name: "down keep", Keep: true},
	{Name: "restore hybrid", Strategy: savepoint.Hybrid, Restore: true},
	{Name: "restore events", Strategy: savepoint.EventSourced, Restore: true},
	{Name: "restore snapshots", Strategy: savepoint.SnapshotOnly, Restore: true},
}

// HasLog reports whether the kind stores records, which Compact and Redact need.
func (k GuildKind) HasLog() bool { return k.Strategy != savepoint.SnapshotOnly }

// Back returns the options that roll the kind back.
func (k GuildKind) Back() savepoint.MigrateOptions {
	return savepoint.MigrateOptions{To: guildV1, Restore: k.Restore, TakeBack: k.Restore}
}

func unchanged(d savepoint.Doc) (savepoint.Doc, error) { return d, nil }

func dropMotto(d savepoint.Doc) (savepoint.Doc, error) {
	delete(d, "Motto")
	return d, nil
}

// Newer returns version 2 of a kind without Keep.
func (k GuildKind) Newer() savepoint.Kind[Guild] {
	m := savepoint.Migration{From: guildV1, To: guildV2, Up: unchanged}
	if !k.Restore {
		m.Down = dropMotto
	}
	return savepoint.Kind[Guild]{
		Name: k.Name, Version: guildV2, Strategy: k.Strategy, Migrations: []savepoint.Migration{m},
		Events:     savepoint.Events[Guild]{"donated": donated{}, "chose": chose{}},
		Unrecorded: true,
	}
}

// NewerKept returns version 2 of a kind with Keep.
func (k GuildKind) NewerKept() keep.Kind[Guild] {
	return keep.Kind[Guild]{
		Name: k.Name, Version: guildV2,
		Migrations: []keep.Migration{{From: guildV1, To: guildV2, Up: unchanged, Down: dropMotto}},
	}
}

// Machines has the methods of savepoint.Store that do not depend on the type of the state.
type Machines interface {
	Compact(context.Context, string, savepoint.Point) (*report.Compact, error)
	Delete(context.Context, string, ...savepoint.WriteOption) (savepoint.Head, error)
	Migrate(context.Context, savepoint.MigrateOptions) (*savepoint.MigrateReport, error)
	Purge(context.Context, string) error
	Verify(context.Context, string) (*report.Verify, error)
}

// Guilds is a registered kind of guilds, in either version.
type Guilds struct {
	GuildKind
	Machines
	Load   func(ctx context.Context, id string) (Guild, error)
	Donate func(ctx context.Context, id string, gold int) error

	// These are nil in version 1. Redact replaces each motto in a game's history.
	Choose func(ctx context.Context, id, motto string) error
	Redact func(ctx context.Context, id, motto string) error
}

// RegisterOlder registers version 1 of the kind.
func (k GuildKind) RegisterOlder(db *savepoint.DB) (*Guilds, error) {
	g := &Guilds{GuildKind: k}
	if k.Keep {
		s, err := keep.Register(db, keep.Kind[oldGuild]{Name: k.Name, Version: guildV1})
		if err != nil {
			return nil, err
		}
		g.Machines = s.Machines()
		g.Load = func(ctx context.Context, id string) (Guild, error) {
			st, err := s.Load(ctx, id)
			if err != nil {
				return Guild{}, err
			}
			return Guild{Gold: st.Value.Gold}, nil
		}
		g.Donate = func(ctx context.Context, id string, gold int) error { return applyKept(ctx, s, id, oldDonated{gold}) }
		return g, nil
	}
	s, err := savepoint.Register(db, savepoint.Kind[oldGuild]{
		Name: k.Name, Version: guildV1, Strategy: k.Strategy,
		Events:     savepoint.Events[oldGuild]{"donated": oldDonated{}},
		Unrecorded: true,
	})
	if err != nil {
		return nil, err
	}
	g.Machines = s
	g.Load = func(ctx context.Context, id string) (Guild, error) {
		st, err := s.Load(ctx, id)
		return Guild{Gold: st.Value.Gold}, err
	}
	g.Donate = func(ctx context.Context, id string, gold int) error { return appendTo(ctx, s, id, oldDonated{gold}) }
	return g, nil
}

// RegisterNewer registers version 2 of the kind.
func (k GuildKind) RegisterNewer(db *savepoint.DB) (*Guilds, error) {
	if k.Keep {
		return k.registerNewerKept(db)
	}
	s, err := savepoint.Register(db, k.Newer())
	if err != nil {
		return nil, err
	}
	return &Guilds{
		GuildKind: k, Machines: s,
		Load: func(ctx context.Context, id string) (Guild, error) {
			st, err := s.Load(ctx, id)
			return st.Value, err
		},
		Donate: func(ctx context.Context, id string, gold int) error { return appendTo(ctx, s, id, donated{gold}) },
		Choose: func(ctx context.Context, id, motto string) error { return appendTo(ctx, s, id, chose{motto}) },
		Redact: func(ctx context.Context, id, motto string) error {
			var seqs []uint64
			for r, err := range s.Events(ctx, id, savepoint.EventRange{}) {
				if err != nil {
					return err
				}
				if _, ok := r.Event.(chose); ok {
					seqs = append(seqs, r.Seq)
				}
			}
			return s.Redact(ctx, id, seqs, func(r *savepoint.Record[Guild]) error {
				r.Event = chose{motto}
				return nil
			})
		},
	}, nil
}

func (k GuildKind) registerNewerKept(db *savepoint.DB) (*Guilds, error) {
	s, err := keep.Register(db, k.NewerKept())
	if err != nil {
		return nil, err
	}
	return &Guilds{
		GuildKind: k, Machines: s.Machines(),
		Load: func(ctx context.Context, id string) (Guild, error) {
			st, err := s.Load(ctx, id)
			if err != nil {
				return Guild{}, err
			}
			return *st.Value, nil
		},
		Donate: func(ctx context.Context, id string, gold int) error { return applyKept(ctx, s, id, donated{gold}) },
		Choose: func(ctx context.Context, id, motto string) error { return applyKept(ctx, s, id, chose{motto}) },
		Redact: func(ctx context.Context, id, motto string) error {
			return s.Redact(ctx, id, func(g *Guild, _ *savepoint.Meta) error {
				if g.Motto != "" {
					g.Motto = motto
				}
				return nil
			})
		},
	}, nil
}

func appendTo[S any](ctx context.Context, s *savepoint.Store[S], id string, e savepoint.Event[S]) error {
	_, err := s.Append(ctx, id, e)
	return err
}

// applyKept loads or creates a game, applies e to it, and saves it.
func applyKept[T any](ctx context.Context, s *keep.Store[T], id string, e savepoint.Event[T]) error {
	st, err := s.Load(ctx, id)
	if errors.Is(err, savepoint.ErrNotFound) {
		st.Value, err = new(T), nil
	}
	if err != nil {
		return err
	}
	if err := e.Apply(st.Value, savepoint.Meta{}); err != nil {
		return err
	}
	_, err = s.Save(ctx, id, st.Value)
	return err
}

// PlayRollback creates a database in dir in which each of GuildKinds has been rolled back, and
// closes it. The older release has not run since, so the rollbacks can still be canceled.
func PlayRollback(ctx context.Context, dir string, o *savepoint.Options) error {
	for _, run := range []struct {
		register func(GuildKind, *savepoint.DB) (*Guilds, error)
		play     func(*script, *Guilds)
	}{
		{GuildKind.RegisterOlder, (*script).foundGuilds},
		{GuildKind.RegisterNewer, (*script).upgradeGuilds},
		{GuildKind.RegisterNewer, (*script).rollBackGuilds},
	} {
		db, err := savepoint.Open(filepath.Join(dir, File), o)
		if err != nil {
			return err
		}
		for _, k := range GuildKinds {
			g, err := run.register(k, db)
			if err == nil {
				c := &script{Context: ctx}
				run.play(c, g)
				err = c.err
			}
			if err != nil {
				return errors.Join(fmt.Errorf("%s: %w", k.Name, err), db.Close())
			}
		}
		if err := db.Close(); err != nil {
			return err
		}
	}
	return nil
}

// foundGuilds is the run of version 1.
func (c *script) foundGuilds(g *Guilds) {
	for i, id := range []string{"idle", "plain", "upgraded", "secret", "compacted", "deleted"} {
		c.did(id, g.Donate(c, id, i+1))
	}
}

// upgradeGuilds is the first run of version 2. Close may store snapshots of these states.
func (c *script) upgradeGuilds(g *Guilds) {
	c.did("plain", g.Donate(c, "plain", 20))
	c.move(g, "upgraded", 30, "onward")
	c.move(g, "deleted", 60, "farewell")
	c.wrote(g.Delete(c, "deleted"))
}

// rollBackGuilds is the second run of version 2, which ends with the rollback.
func (c *script) rollBackGuilds(g *Guilds) {
	c.move(g, "secret", 40, Secret)
	c.move(g, "compacted", 50, "less is more")
	c.move(g, "new", 70, "fresh")
	if !g.Restore {
		c.move(g, "played", 80, "lost")
		c.move(g, "renamed", 90, "first")
		c.move(g, "deleted late", 100, "too late")
	}

	_, err := g.Migrate(c, g.Back())
	c.did("roll back", err)

	if g.HasLog() {
		_, err = g.Compact(c, "compacted", savepoint.Latest())
		c.did("compact", err)
	}
	if !g.Restore { // Without Down, moves are rejected during the rollback.
		c.did("played", g.Donate(c, "played", 8))
		c.did("renamed", g.Choose(c, "renamed", "second"))
		c.did("created late", g.Donate(c, "created late", 110))
		c.wrote(g.Delete(c, "deleted late"))
	}
}

func (c *script) move(g *Guilds, id string, gold int, motto string) {
	c.did(id, errors.Join(g.Choose(c, id, motto), g.Donate(c, id, gold)))
}
