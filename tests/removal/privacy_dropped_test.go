//go:build slow

package removal_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// The second version of a club has lost all fields but the names and the colors.
type (
	club1 struct {
		Host, Mail string
		Members    []*member1
		Phones     map[string]string
		Backup     *string
		Stats      struct{ Visits int }
	}
	member1 struct {
		Name, Color, Rival, Mail, Land string
		Phone                          *string
		Friends                        map[string]bool
	}
	club2 struct {
		Host    string
		Members []*member2
	}
	member2 struct{ Name, Color, Rival string }

	joined1 struct{ Members []*member1 }
	joined2 struct{ Members []*member2 }
)

func (e joined1) Apply(c *club1, _ savepoint.Meta) error {
	for _, m := range e.Members {
		c.Members = append(c.Members, new(*m))
	}
	return nil
}

func (e joined2) Apply(c *club2, _ savepoint.Meta) error {
	for _, m := range e.Members {
		c.Members = append(c.Members, new(*m))
	}
	return nil
}

const annsMail, bobsMail = "secret@a.example", "public@b.example"

func ann() *member1 {
	return &member1{Name: "ann", Color: "red", Mail: annsMail, Land: "NL"}
}

func bob() *member1 { return &member1{Name: "bob", Color: "blue", Mail: bobsMail, Land: "NL"} }

func members(all ...*member1) *club1 { return &club1{Members: all} }

func renameAnn(c *club2) {
	fields := []*string{&c.Host}
	for _, m := range c.Members {
		fields = append(fields, &m.Name, &m.Rival)
	}
	for _, name := range fields {
		if *name == "ann" {
			*name = erased
		}
	}
}

func removeAnn(c *club2) {
	c.Members = slices.DeleteFunc(c.Members, func(m *member2) bool { return m.Name == "ann" })
}

var v11 = savepoint.V(1, 1, 0)

func dropFields(d savepoint.Doc) (savepoint.Doc, error) {
	for _, name := range []string{"Mail", "Phones", "Backup", "Stats"} {
		delete(d, name)
	}
	all, _ := d["Members"].([]any)
	for _, m := range all {
		for _, name := range []string{"Mail", "Land", "Phone", "Friends"} {
			delete(m.(map[string]any), name)
		}
	}
	return d, nil
}

func keptClubs() map[string]keep.Kind[club2] {
	typed := func(old *club1) (*club2, error) {
		c := &club2{Host: old.Host}
		for _, m := range old.Members {
			c.Members = append(c.Members, &member2{m.Name, m.Color, m.Rival})
		}
		return c, nil
	}
	return map[string]keep.Kind[club2]{
		"Without": {Name: "salon", Version: v11, Without: []string{
			"club2.Mail", "club2.Phones", "club2.Backup", "club2.Stats", "member2.Mail", "member2.Land", "member2.Phone", "member2.Friends",
		}},
		"document": {Name: "salon", Version: v2, Migrations: []keep.Migration{{From: v1, To: v2, Up: dropFields}}},
		"typed":    {Name: "salon", Version: v2, Migrations: []keep.Migration{{From: v1, To: v2, Up: typed}}},
	}
}

func eventClubs() map[string]savepoint.Kind[club2] {
	events := savepoint.Events[club2]{"joined": joined2{}}
	without := []string{"Mail", "Phones", "Backup", "Stats"}
	for _, name := range []string{"Mail", "Land", "Phone", "Friends"} {
		without = append(without, "Members."+name, "joined.Members."+name)
	}
	return map[string]savepoint.Kind[club2]{
		"Without": {Name: "salon", Version: v11, Events: events, Unrecorded: true, Without: without},
		"migration": {Name: "salon", Version: v2, Events: events, Unrecorded: true, Migrations: []savepoint.Migration{
			{From: v1, To: v2, Up: dropFields}, {From: v1, To: v2, Event: "joined", Up: dropFields},
		}},
	}
}

var clubKind1 = savepoint.Kind[club1]{Name: "salon", Events: savepoint.Events[club1]{"joined": joined1{}}, Unrecorded: true}

// A droppedCase is a history of saved states. Ann's text in them starts with "secret", and Bob's
// with "public".
type droppedCase struct {
	saves  []*club1
	forget func(*club2) // renameAnn by default
	listed string       // the field that Redact must list, if any
	keep   bool         // it needs package keep
	games  bool         // the field is the game's own, so package keep removes it instead of listing it
}

func droppedCases() map[string]droppedCase {
	with := func(m *member1, change func(*member1)) *member1 { change(m); return m }
	phone := new("secret phone")
	friends := map[string]bool{"secret friend": true}
	counted := members(ann(), bob())
	counted.Stats.Visits = 3
	return map[string]droppedCase{
		"alone":                   {saves: []*club1{{Host: "ann", Mail: annsMail}}},
		"among others":            {saves: []*club1{members(bob()), members(bob(), ann()), members(ann(), bob()), members(bob())}},
		"with a dropped number":   {saves: []*club1{counted}},
		"removed from the list":   {saves: []*club1{members(ann(), bob())}, forget: removeAnn},
		"name in the address":     {saves: []*club1{members(with(ann(), func(m *member1) { m.Mail = "secret.ann@a.example" }), bob())}},
		"by name in a map":        {saves: []*club1{{Members: []*member1{ann(), bob()}, Phones: map[string]string{"ann": "secret 1", "bob": "public 2"}}}},
		"copied to the game":      {saves: []*club1{{Members: []*member1{ann(), bob()}, Mail: annsMail}}},
		"a map of her own":        {saves: []*club1{members(&member1{Name: "ann", Friends: friends}, bob())}},
		"a map beside other text": {saves: []*club1{members(&member1{Name: "ann", Rival: "bob", Friends: friends})}, listed: "Friends"},
		"the game's own":          {saves: []*club1{{Members: []*member1{ann(), bob()}, Mail: "secret-theme"}}, listed: "Mail", games: true},
		"nothing visible":         {saves: []*club1{{Mail: annsMail}}, listed: "Mail", games: true},
		"before she had a name":   {saves: []*club1{members(&member1{Color: "red", Mail: annsMail}), members(ann())}, listed: "Mail"},
		"another's rival":         {saves: []*club1{members(ann(), with(bob(), func(m *member1) { m.Rival = "ann" }))}, listed: "Mail"},
		"target of another field": {saves: []*club1{{Members: []*member1{with(ann(), func(m *member1) { m.Phone = phone })}, Backup: phone}}, keep: true, listed: "Backup"},
	}
}

// check checks the result of a redaction. before is what was stored.
func (c *droppedCase) check(r *markerRun, before string, err error) {
	after := r.decoded("g")
	if c.listed != "" {
		dbtest.AssertError(r.T, err, savepoint.ErrUnsupported, "in the field "+c.listed, "Compact")
		require.NotContains(r, err.Error(), "secret")
		require.Equal(r, before, after)
		return
	}
	require.NoError(r, err)
	require.Contains(r, before, "secret")
	require.NotContains(r, after, "secret")
	require.Equal(r, strings.Contains(before, "public 2"), strings.Contains(after, "public 2"))
}

// checkOld checks save i as the first release reads it.
func (c *droppedCase) checkOld(t *testing.T, i int, got *club1) {
	isBob := func(m *member1) bool { return m.Name == "bob" }
	if at := slices.IndexFunc(c.saves[i].Members, isBob); at >= 0 {
		require.Equal(t, c.saves[i].Members[at], got.Members[slices.IndexFunc(got.Members, isBob)])
	}
	require.Equal(t, c.saves[i].Stats, got.Stats)
}

func (c *droppedCase) edit(game *club2) {
	if c.forget == nil {
		c.forget = renameAnn
	}
	c.forget(game)
}

func TestRedact_DroppedFieldsOfKeepGames(t *testing.T) {
	for how, kind := range keptClubs() {
		for name, c := range droppedCases() {
			t.Run(how+"/"+name, func(t *testing.T) {
				long.OneIn(t, 6)
				r, ctx := newSalonRun(t), t.Context()
				first := keep.Kind[club1]{Name: "salon", Labels: func(c *club1) []string { return strings.Fields(c.Mail) }}
				if c.games {
					c.listed = ""
				}
				old := dbtest.Succeeds[*keep.Store[club1]](t)(keep.Register(r.reopen(), first))
				game := new(club1)
				for _, save := range c.saves {
					*game = *save
					dbtest.Must(t)(old.Save(ctx, "g", game))
				}
				dbtest.Must(t)(old.Machines().Snapshot(ctx, "g"))
				s := dbtest.Succeeds[*keep.Store[club2]](t)(keep.Register(r.reopen(), kind))
				before := r.decoded("g")
				c.check(r, before, s.Redact(ctx, "g", func(g *club2, _ *savepoint.Meta) error { c.edit(g); return nil }))
				requireNoDivergence(r, s.Machines(), "g")

				old = dbtest.Succeeds[*keep.Store[club1]](t)(keep.Register(r.reopen(), first))
				dbtest.Verified(t, old.Machines(), "g")
				for i := range c.saves {
					c.checkOld(t, i, dbtest.Succeeds[savepoint.State[*club1]](t)(old.At(ctx, "g", savepoint.AtSeq(uint64(i+1)))).Value)
				}
			})
		}
	}
}

func TestRedact_DroppedFieldsOfSavedStates(t *testing.T) {
	for how, kind := range eventClubs() {
		for name, c := range droppedCases() {
			if c.keep {
				continue
			}
			t.Run(how+"/"+name, func(t *testing.T) {
				long.OneIn(t, 5)
				r, ctx := newSalonRun(t), t.Context()
				old := reopenWith(r, clubKind1)
				var seqs []uint64
				for _, save := range c.saves {
					seqs = append(seqs, dbtest.Succeeds[savepoint.Head](t)(old.Save(ctx, "g", *save)).Seq)
				}
				dbtest.Must(t)(old.Snapshot(ctx, "g"))
				s := reopenWith(r, kind)
				before := r.decoded("g")
				c.check(r, before, s.Redact(ctx, "g", seqs, func(rec *savepoint.Record[club2]) error {
					c.edit(&rec.Event.(*savepoint.Replaced[club2]).State)
					return nil
				}))
				requireNoDivergence(r, s, "g")

				old = reopenWith(r, clubKind1)
				dbtest.Verified(t, old, "g")
				for i := range c.saves {
					c.checkOld(t, i, new(dbtest.Succeeds[savepoint.State[club1]](t)(old.At(ctx, "g", savepoint.AtSeq(seqs[i]))).Value))
				}
			})
		}
	}
}

// The event's text is also in an undo and in a snapshot.
func TestRedact_DroppedFieldsOfEvents(t *testing.T) {
	for how, kind := range eventClubs() {
		for name, c := range map[string]struct {
			events []joined1
			forget func(*club2)
		}{
			"her own event":     {[]joined1{{[]*member1{bob()}}, {[]*member1{ann()}}}, renameAnn},
			"a shared event":    {[]joined1{{}, {[]*member1{bob(), ann()}}}, renameAnn},
			"nothing to change": {[]joined1{{[]*member1{bob()}}, {[]*member1{{Name: "ann", Mail: annsMail}}}}, func(*club2) {}},
		} {
			t.Run(fmt.Sprint(how, "/", name), func(t *testing.T) {
				r, ctx := newSalonRun(t), t.Context()
				old := reopenWith(r, clubKind1)
				for _, e := range append(c.events, joined1{}) {
					dbtest.AppendAll(t, old, "g", e)
				}
				dbtest.Must(t)(old.Update(ctx, "g", func(m *savepoint.Machine[club1]) error { return m.RevertTo(dbtest.Undo) }))
				dbtest.Must(t)(old.Snapshot(ctx, "g"))
				s := reopenWith(r, kind)
				require.NoError(t, s.Redact(ctx, "g", []uint64{2}, func(rec *savepoint.Record[club2]) error {
					c.forget(&club2{Members: rec.Event.(joined2).Members})
					return nil
				}))
				require.NotContains(t, r.decoded("g"), "secret")
				requireNoDivergence(r, s, "g")

				old = reopenWith(r, clubKind1)
				require.Equal(t, bob(), dbtest.Load(t, old, "g").Value.Members[0])
				dbtest.Verified(t, old, "g")
			})
		}
	}
}

// The migration needs a valid address, although it discards it.
func TestRedact_DroppedFieldThatCannotBeEmpty(t *testing.T) {
	r, kind := newSalonRun(t), eventClubs()["migration"]
	dbtest.AppendAll(t, reopenWith(r, clubKind1), "g", joined1{[]*member1{ann()}})
	kind.Migrations[1].Up = func(d savepoint.Doc) (savepoint.Doc, error) {
		if !strings.Contains(fmt.Sprint(d), "@") {
			return nil, errors.New("bad address")
		}
		return dropFields(d)
	}
	err := reopenWith(r, kind).Redact(t.Context(), "g", []uint64{1}, func(*savepoint.Record[club2]) error { return nil })
	dbtest.AssertError(t, err, savepoint.ErrUnsupported, "record 1 (in the field Mail")
}

// The game starts at a snapshot, in which the callback finds nothing to change.
func TestRedact_DroppedFieldOfABase(t *testing.T) {
	for version, listed := range map[savepoint.Version]bool{v1: false, v11: true} {
		r, ctx, kind := newSalonRun(t), t.Context(), keptClubs()["Without"]
		r.opt.Archive, kind.Version = nil, version
		old := dbtest.Succeeds[*keep.Store[club1]](t)(keep.Register(r.reopen(), keep.Kind[club1]{Name: "salon"}))
		dbtest.Must(t)(old.Save(ctx, "g", members(&member1{Mail: annsMail})))
		dbtest.Must(t)(old.Machines().Compact(ctx, "g", savepoint.Latest()))
		s := dbtest.Succeeds[*keep.Store[club2]](t)(keep.Register(r.reopen(), kind))
		nothing := func(*club2, *savepoint.Meta) error { return nil }
		if listed {
			dbtest.AssertError(t, s.Redact(ctx, "g", nothing), savepoint.ErrUnsupported, "snapshot 1 (in the field Mail")
			game := dbtest.Succeeds[savepoint.State[*club2]](t)(s.Load(ctx, "g")).Value
			game.Host = "cy"
			dbtest.Must(t)(s.Save(ctx, "g", game))
			dbtest.Must(t)(s.Machines().Compact(ctx, "g", savepoint.Latest()))
			dbtest.Must(t)(s.Machines().DeleteSnapshot(ctx, "g", 1))
		}
		require.NoError(t, s.Redact(ctx, "g", nothing))
		r.opt.Archive = newSalonRun(t).opt.Archive
		require.NotContains(t, r.decoded("g"), "secret")
	}
}

// Ann joins after the upgrade. What the callback erases there shows whose the older text is.
func TestRedact_DroppedFieldsOfOthersOnly(t *testing.T) {
	r, ctx := newSalonRun(t), t.Context()
	old := dbtest.Succeeds[*keep.Store[club1]](t)(keep.Register(r.reopen(), keep.Kind[club1]{Name: "salon"}))
	dbtest.Must(t)(old.Save(ctx, "g", members(bob())))
	s := dbtest.Succeeds[*keep.Store[club2]](t)(keep.Register(r.reopen(), keptClubs()["Without"]))
	game := dbtest.Succeeds[savepoint.State[*club2]](t)(s.Load(ctx, "g")).Value
	game.Members = append(game.Members, &member2{Name: "ann"})
	dbtest.Must(t)(s.Save(ctx, "g", game))
	require.NoError(t, s.Redact(ctx, "g", func(g *club2, _ *savepoint.Meta) error { renameAnn(g); return nil }))
	require.Contains(t, r.decoded("g"), bobsMail)
}
