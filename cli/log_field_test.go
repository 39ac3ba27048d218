//go:build slow

package cli_test

import (
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/keep"
)

type rubber struct{ Players [2]whistPlayer }

type trickWon struct{ Seat int }

func (e trickWon) Apply(g *rubber, _ savepoint.Meta) error { g.Players[e.Seat].Score++; return nil }

var rubbers = savepoint.Kind[rubber]{Name: "rubber", Events: savepoint.Events[rubber]{"won": trickWon{}}, Unrecorded: true}

func TestLogField_Events(t *testing.T) {
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "r.db")
	db := openLogged(t, path, true)
	s, err := savepoint.Register(db, rubbers)
	require.NoError(t, err)
	done := func(_ any, err error) { require.NoError(t, err) }
	for _, id := range []string{"a", "compacted", "reused"} {
		for _, seat := range []int{0, 1, 0, 1, 0, 1} {
			done(s.Append(ctx, id, trickWon{seat}))
		}
	}
	done(s.Compact(ctx, "compacted", savepoint.AtSeq(4)))
	done(s.Delete(ctx, "reused"))
	done(s.Save(ctx, "reused", rubber{}))
	done(s.Append(ctx, "late", trickWon{1}))

	const score = "Players[0].Score"
	check := func(options ...cli.Option) {
		log := func(id, field string, flags ...string) []string {
			return loggedLines(t, options, append([]string{"log", path, id, "-field", field}, flags...)...)
		}
		want := []string{"1 won " + score + ": 0 → 1", "3 won " + score + ": 1 → 2", "5 won " + score + ": 2 → 3"}
		for _, field := range []string{score, "Players.0.Score", ".Players[0]"} {
			assert.Equal(t, want, log("a", field))
		}
		assert.Equal(t, want[:2], log("a", score, "-n", "2", "-since", "1h")[1:])
		assert.Equal(t, want[1:2], log("a", score, "-after", "2", "-to", "4"))
		assert.Equal(t, []string{want[2], want[1]}, log("a", score, "-newest", "-n", "2"))
		assert.Equal(t, []string{"[]"}, log("a", score, "-until", "1h", "-json")[1:])
		assert.Equal(t, []string{"[]"}, log("late", score, "-json"))
		assert.Contains(t, log("compacted", score), want[2])
		assert.Contains(t, strings.Join(log("compacted", score, "-newest"), " "), "up to 4 are no longer")
		assert.Regexp(t, `^7 .*: 3 → \(absent\);8 .*: \(absent\) → 0$`, strings.Join(log("reused", score, "-after", "5"), ";"))

		var records []struct{ Data, Changes json.RawMessage }
		require.NoError(t, json.Unmarshal([]byte(strings.Join(log("a", score, "-json"), "")), &records))
		require.Len(t, records, 3)
		assert.JSONEq(t, `{"Seat":0}`, string(records[1].Data))
		assert.JSONEq(t, `[{"path":"Players[0].Score","old":1,"new":2}]`, string(records[1].Changes))

		for args, want := range map[string]string{
			"a -field Players[0].score":      "Players[0] has Name, Score",
			"a -field Players[2]":            "Players is a list of length 2",
			"a -field Score":                 "the state has Players",
			"a -field Players[":              "malformed",
			"a -field A -field B":            "only one path",
			"compacted -field Players -to 3": "compact -undo",
		} {
			code, out := runWith(t, options, append([]string{"log", path}, strings.Fields(args)...)...)
			assert.NotZero(t, code, args)
			assert.Contains(t, out, want)
		}
	}
	check() // through the server
	require.NoError(t, db.Close())
	check(cli.Kind(rubbers))

	code, out, errs := run(t, "log", path, "a", "-field", score, "-json")
	assert.Equal(t, 3, code)
	assert.Empty(t, out)
	assert.Regexp(t, `(?s)must rebuild the states.*ADMIN_SOCKET.*cli\.Kind`, errs)
}

// doubleTrick is trickWon with a changed rule.
type doubleTrick trickWon

func (e doubleTrick) Apply(g *rubber, _ savepoint.Meta) error {
	g.Players[e.Seat].Score += 2
	return nil
}

func TestLogField_ChangedRule(t *testing.T) {
	path := filepath.Join(t.TempDir(), "r.db")
	play := func(k savepoint.Kind[rubber], events ...savepoint.Event[rubber]) *savepoint.DB {
		db := openLogged(t, path, true)
		bridge.Of(db).AcceptRules()
		s, err := savepoint.Register(db, k)
		require.NoError(t, err)
		for _, e := range events {
			_, err := s.Append(t.Context(), "a", e)
			require.NoError(t, err)
		}
		return db
	}
	require.NoError(t, play(rubbers, trickWon{0}, trickWon{0}).Close())
	changed := rubbers
	changed.Version, changed.Events = savepoint.V(1, 1, 0), savepoint.Events[rubber]{"won": doubleTrick{}}
	db := play(changed, doubleTrick{0})

	check := func(options ...cli.Option) {
		code, out := runWith(t, options, "log", path, "a", "-field", "Players[0].Score")
		assert.Equal(t, 1, code)
		assert.Regexp(t, `(?s)1 .* won .*"Seat":0.*record 1 changed.*record 2 changed.*Score: 2 → 4`, out)
		assert.Equal(t, 1, strings.Count(out, "no such point"), out)
		assert.Contains(t, out, "rules")
		assert.NotContains(t, out, "0 → 2")
		assert.Len(t, loggedLines(t, options, "log", path, "a"), 3)

		for _, flag := range []string{"-at", "-diff"} {
			code, out = runWith(t, options, "show", path, "a", flag, "1")
			assert.NotZero(t, code)
			assert.Contains(t, out, "rules")
			assert.NotContains(t, out, "Score")
		}
		assert.Contains(t, loggedLines(t, options, "show", path, "a", "-diff", "2"), "Players[0].Score: 2 → 4")
	}
	check() // through the server
	check(cli.Kind(changed))
	require.NoError(t, db.Close())
	check(cli.Kind(changed))
}

// TestLogField_Batches has more records than -newest reads at once.
func TestLogField_Batches(t *testing.T) {
	path := filepath.Join(t.TempDir(), "r.db")
	s, err := savepoint.Register(openLogged(t, path, true), rubbers)
	require.NoError(t, err)
	_, err = s.Update(t.Context(), "a", func(m *savepoint.Machine[rubber]) error {
		for range 1100 {
			require.NoError(t, m.Append(trickWon{0}))
		}
		return nil
	})
	require.NoError(t, err)
	lines := loggedLines(t, nil, "log", path, "a", "-field", "Players")
	require.Len(t, lines, 1100)
	slices.Reverse(lines)
	assert.Equal(t, lines, loggedLines(t, nil, "log", path, "a", "-field", "Players", "-newest"))
}

func TestLogField_Keep(t *testing.T) {
	type game struct {
		Active    *whistPlayer
		ByName    map[string]*whistPlayer
		Players   []*whistPlayer
		Deck, Top []int
	}
	ann, bob, deck := &whistPlayer{Name: "ann"}, &whistPlayer{Name: "bob"}, []int{1, 2, 3}
	path := savedMoves(t, &game{ann, map[string]*whistPlayer{"a": ann, "b b": bob}, []*whistPlayer{ann, bob}, deck, deck[1:]},
		func(g *game) { g.Active.Score = 5 },
		func(g *game) { g.Active = g.Players[1] },
		func(g *game) { g.Deck[2] = 9 },
		func(g *game) { delete(g.ByName, "b b") })
	check := func(options ...cli.Option) {
		for field, want := range map[string][]string{
			"Players[0].Score":   {"2 changed Players[0].Score: 0 → 5"},
			"Players[0]":         {"2 changed Players[0].Score: 0 → 5"},
			"Players":            {"2 changed Players[0].Score: 0 → 5"},
			"Active.Name":        {`3 changed Active.Name: "ann" → "bob"`},
			"Top":                {"4 changed Top[1]: 3 → 9"},
			"Deck[1-2]":          {"4 changed Deck[1–2]: [2,3] → [2,9]"},
			`ByName["b b"].Name`: {`5 changed ByName["b b"].Name: "bob" → (absent)`},
			"ByName":             {`2 changed ByName["a"].Score: 0 → 5`, `5 changed ByName["b b"]: {"Name":"bob","Score":0} → (absent)`},
		} {
			lines := loggedLines(t, options, "log", path, "a", "-wide", "-field", field)
			assert.Contains(t, lines[0], "(absent) → ", field)
			assert.Equal(t, want, lines[1:], field)
		}
	}
	kind := keep.Kind[game]{Name: "game"}
	check()
	check(cli.KeepKind(kind))
	db := openLogged(t, path, true)
	check() // through a server that lacks the kind
	_, err := keep.Register(db, kind)
	require.NoError(t, err)
	check()
}

func TestLogField_Recovered(t *testing.T) {
	path := savedMoves(t, &whistPlayer{}, func(g *whistPlayer) { g.Score = 1 }, func(g *whistPlayer) { g.Score = 2 })
	loggedText(t, "recover", path, "a", "-to", "2", "-yes")
	assert.Regexp(t, `(?s)3 changed Score: 1 → 2\n4 .*Score: 2 → 1$`, loggedText(t, "log", path, "a", "-field", "Score"))
}

func TestLogField_NoRecords(t *testing.T) {
	path, kind := filepath.Join(t.TempDir(), "r.db"), rubbers
	kind.Strategy = savepoint.SnapshotOnly
	s, err := savepoint.Register(openLogged(t, path, true), kind)
	require.NoError(t, err)
	for range 3 {
		_, err = s.Append(t.Context(), "a", trickWon{0})
		require.NoError(t, err)
	}
	code, out := runWith(t, nil, "log", path, "a", "-field", "Players")
	assert.Equal(t, 3, code)
	assert.Contains(t, out, "keeps no records")
}

type trickRefused struct{ Seat int }

func (e trickRefused) Apply(g *rubber, m savepoint.Meta) error {
	if e.Seat == 1 {
		return assert.AnError
	}
	return trickWon(e).Apply(g, m)
}

func TestLogField_ReplayFails(t *testing.T) {
	path, kind := filepath.Join(t.TempDir(), "r.db"), rubbers
	db := openLogged(t, path, false)
	s, err := savepoint.Register(db, kind)
	require.NoError(t, err)
	for i, seat := range []int{0, 1, 0} {
		_, err = s.Append(t.Context(), "a", trickWon{seat})
		require.NoError(t, err)
		if i == 0 { // Otherwise the rejected move puts this state in doubt too.
			_, err = s.Snapshot(t.Context(), "a")
			require.NoError(t, err)
		}
	}
	require.NoError(t, db.Close())
	kind.Events = savepoint.Events[rubber]{"won": trickRefused{}}
	code, out := runWith(t, []cli.Option{cli.Kind(kind)}, "log", path, "a", "-field", "Players")
	assert.NotZero(t, code)
	assert.Regexp(t, `(?s)Score: 0 → 1.*cannot tell whether record 2 changed`, out)
}

type pawn struct{ Steps int }

func init() { savepoint.RegisterType("pawn", &pawn{}) }

// TestLogField_SharedObjects selects values that refer to an object which another field holds.
func TestLogField_SharedObjects(t *testing.T) {
	type game struct {
		All    []*pawn
		Board  [][]*pawn
		Chosen any
		Mixed  []any
		Teams  map[string][]*pawn
	}
	p := &pawn{}
	path := savedMoves(t, &game{[]*pawn{p}, [][]*pawn{{p}}, p, []any{p}, map[string][]*pawn{"red": {p}}},
		func(g *game) { g.All[0].Steps = 5 })
	for field, rest := range map[string]string{"All": "[0]", "Board": "[0][0]", "Chosen": "", "Mixed": "[0]", "Teams": `["red"][0]`} {
		lines := loggedLines(t, nil, "log", path, "a", "-wide", "-field", field)
		assert.Equal(t, []string{"2 changed " + field + rest + ".Steps: 0 → 5"}, lines[1:], field)
	}
}

func TestLogField_SharedSlice(t *testing.T) {
	type seat struct{ Hand []int }
	type game struct {
		Deck  []int
		Seats []seat
	}
	deck := []int{1, 2, 3}
	path := savedMoves(t, &game{deck, []seat{{deck[1:]}}}, func(g *game) { g.Seats[0].Hand[1] = 9 })
	for _, field := range []string{"Seats", "Seats[0]"} {
		lines := loggedLines(t, nil, "log", path, "a", "-wide", "-field", field)
		assert.Equal(t, []string{"2 changed Seats[0].Hand[1]: 3 → 9"}, lines[1:], field)
	}
}

func TestLogField_NotesAnUnfollowedPointer(t *testing.T) {
	type seat struct {
		Pawn, Spare *pawn
		Bids        map[string]int
	}
	type game struct {
		All   []*pawn
		Bids  map[string]int
		Own   seat
		Seats []seat
	}
	p, own, bids := &pawn{}, &pawn{}, map[string]int{"ann": 1}
	path := savedMoves(t, &game{[]*pawn{p}, bids, seat{Pawn: own, Spare: own}, []seat{{Pawn: p}, {Bids: bids}}},
		func(g *game) { g.All[0].Steps, g.Bids["ann"] = 5, 5 })
	for field, want := range map[string]string{
		"Seats":    "Seats[0].Pawn",
		"Seats[1]": "Seats[1].Bids",
		"Own":      "", // Both of its pointers lead to a pawn that it stores itself.
		"All":      "",
		"(state)":  "",
	} {
		code, _, errs := run(t, "log", path, "a", "-field", field, "-json")
		assert.Zero(t, code)
		if want == "" {
			assert.Empty(t, errs, field)
			continue
		}
		assert.Contains(t, errs, "changes behind "+want+" are not shown")
		_, out, errs := run(t, "log", path, "a", "-field", want)
		assert.Contains(t, out, " → 5")
		assert.Empty(t, errs, want)
	}
}
