//go:build slow

package cli_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint"
)

func TestRedact_PathsInAnEvent(t *testing.T) {
	path, db := repairable(t)
	s := must(savepoint.Register(db, eventSalons))
	notes := func() map[string]map[string]string {
		return map[string]map[string]string{"a": {"0": "x", "": "x", "b.c": "x", " d=": "x"}, "a[0]": {"e": "x"}, `"a`: {`0"`: "x"}}
	}
	for i, c := range []struct{ path, outer, inner string }{
		{`Notes.a.0`, "a", "0"},
		{`Notes.a[0]`, "a[0]", "*"}, // The keys that the event has come before the meaning of brackets.
		{`Notes["a"][0]`, "a", "0"},
		{`Notes.a["b.c"]`, "a", "b.c"},
		{`Notes.a.`, "a", ""},
		{`Notes.a. d=`, "a", " d="},
		{`Notes."a.0"`, `"a`, `0"`},
	} {
		id := fmt.Sprint("g", i)
		must(s.Append(t.Context(), id, salonOpened{Notes: notes()}))
		repaired(t, "redact", path, id, "1", "-clear", c.path, "-yes")
		want := notes()
		if want[c.outer][c.inner] = ""; c.inner == "*" {
			want[c.outer] = nil
		}
		assert.Equal(t, want, must(s.Load(t.Context(), id)).Value.Notes, c.path)
	}
	must(s.Append(t.Context(), "g", salonOpened{Guests: []*salonGuest{{"ann"}, {"bob"}}}))
	for _, field := range []string{"(state)", "Guests[0–1]", "Guests[2]", "guests"} {
		notRepaired(t, "has no field "+field, "redact", path, "g", "1", "-clear", field, "-yes")
	}
}

func TestRedact_AByte(t *testing.T) {
	path, _, load := liveDerby(t)
	repaired(t, "redact", path, "g", "1", "-clear", "Board[1]", "-yes")
	assert.Equal(t, []byte{0, 0}, load().Value.Board)
}

func TestRedact_PathsInASavedState(t *testing.T) {
	eachSalonSite(t, func(t *testing.T, s *salonSite) {
		for i, field := range []string{"Guests[1].Name", "State.Guests[1].Name", "State.Guests.1.Name"} {
			g, id := &salon{Guests: []*salonGuest{{"ann"}, {"bob"}}}, fmt.Sprint("g", i)
			if s.kept {
				g.Host = g.Guests[1]
			}
			s.play(id, g)
			s.run("redact", id, "1", "-clear", field, "-yes")
			got, _ := s.state(id)
			assert.Contains(t, got, `"Guests":[{"Name":"ann"},{"Name":""}]`)
		}
		s.play("g", &salon{State: "on"})
		_, _, errs := s.try("redact", "g", "1", "-clear", "State")
		assert.Contains(t, errs, "write State.State")
	})
}

// TestRedact_PathsInAPatch names players by their indexes after a save, which its patch does not use.
func TestRedact_PathsInAPatch(t *testing.T) {
	s := &salonSite{t: t, path: t.TempDir() + "/s.db", kept: true}
	for id, c := range map[string]struct {
		move func(*salon)
		path string
	}{
		"joined":   {func(g *salon) { g.Guests = append(g.Guests, &salonGuest{"eve"}, &salonGuest{"secret"}) }, "Guests[5].Name"},
		"inserted": {func(g *salon) { g.Guests = slices.Insert(g.Guests, 1, &salonGuest{"secret"}) }, "Guests[1].Name"},
		"left":     {func(g *salon) { g.Guests = g.Guests[1:]; g.Guests[1].Name, g.Guests[2].Name = "eve", "secret" }, "Guests[2].Name"},
		"new map":  {func(g *salon) { g.Notes = map[string]map[string]string{"a b": {"c": "secret"}} }, `Notes["a b"]["c"]`},
	} {
		g := &salon{Guests: []*salonGuest{{"ann"}, {"bob"}, {"cat"}, {"dan"}}}
		s.play(id, g, c.move)
		before, _ := s.state(id)
		_, _, errs := s.try("redact", id, "2", "-clear", "Guests[0].Name", "-yes")
		assert.Contains(t, errs, "only what one save changed", id)
		s.run("redact", id, "2", "-clear", c.path, "-yes")
		after, _ := s.state(id)
		assert.Equal(t, strings.Replace(before, "secret", "", 1), after, id)
	}

	s.play("g", &salon{State: "a", Seats: map[int]string{1: "ann"}}, func(g *salon) { g.Seats[1] = "bob" })
	_, _, errs := s.try("redact", "g", "1", "2", "-clear", "Seats[1]", "-yes")
	assert.Contains(t, errs, "for each of them by itself")
	assert.Contains(t, s.run("log", "g", "-wide"), `"ann" → "bob"`)
}

// TestRedact_DottedIndexInAPatch checks the remark for a save that has moved the elements of a list,
// where the index after a dot is the one from before the save.
func TestRedact_DottedIndexInAPatch(t *testing.T) {
	s := &salonSite{t: t, path: t.TempDir() + "/s.db", kept: true}
	s.play("g", &salon{Guests: []*salonGuest{{"ann"}, {"bob"}, {"cat"}, {"dan"}}}, func(g *salon) {
		g.Guests = g.Guests[1:]
		g.Guests[1].Name, g.Guests[2].Name = "eve", "secret"
	})
	_, _, errs := s.try("redact", "g", "2", "-clear", "Guests[2].Name")
	assert.NotContains(t, errs, "as the record stores it")
	_, _, errs = s.try("redact", "g", "2", "-clear", "Guests.2.Name", "-yes")
	assert.Contains(t, errs, "as the record stores it")
	got, _ := s.state("g")
	assert.Contains(t, got, `[{"Name":"bob"},{"Name":""},{"Name":"secret"}]`)
}

// TestRedact_PathsThroughReferences checks that a value is erased where it is stored.
func TestRedact_PathsThroughReferences(t *testing.T) {
	type game struct {
		Host        *salonGuest
		Guests      []*salonGuest
		Words, Last []string
	}
	bob, words := &salonGuest{"bob"}, []string{"one", "two", "three"}
	path := savedMoves(t, &game{bob, []*salonGuest{{"ann"}, bob}, words, words[1:]})
	repaired(t, "redact", path, "a", "1", "-clear", "Host.Name", "-clear", "Last[1]", "-yes")
	state := repaired(t, "show", path, "a", "-json")
	assert.Contains(t, state, `"ann"`)
	assert.NotContains(t, state, `"bob"`)
	assert.Contains(t, state, `["one","two",""]`)
}
