package invariant_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/invariant"
)

// sentences lists rules, each with an initial state, a next state that satisfies the rule, and one
// that violates it.
var sentences = []struct{ rule, first, good, bad, found string }{
	{"`a.*.n` is 0 to 3", `"a":[]`, `"a":[{"n":3},{"n":null}]`, `"a":{"x":{"n":0},"y":{"n":-1}}`, "`a.y.n` is -1"},
	{"`a` is at most 0.5", `"a":0`, `"a":0.5`, `"a":"0"`, "`a` is '0'"},
	{"the length of `a` is at least 1", `"a":[1]`, `"a":{"x":1}`, `"a":null`, "the length of `a` is 0"},
	{"`a\\x2eb` is one of 'it\\x27s', 2 or true", `"a.b":"it's"`, `"a.b":2`, `"a.b":"\n"`, "`a\\x2eb` is '\\n'"},
	{"`a` is among the keys of `b`", `"a":null,"b":{}`, `"a":"x","b":{"x":1}`, `"a":"y","b":{"x":1}`, "`a` is 'y'"},
	{"the sum of `a` equals 2 times `b` minus 1", `"a":[1],"b":1`, `"a":[1,2],"b":2`, `"a":[2],"b":1`, "the sum of `a` is 2 and `b` is 1"},
	{"`a` equals the total of `b.*.n`", `"a":0,"b":[]`, `"a":3,"b":[{"n":1},{"n":2}]`, `"a":1,"b":[]`, "`a` is 1 and the total of `b.*.n` is 0"},
	{"`a` and `b.*` add up to 3", `"a":3,"b":[]`, `"a":1,"b":[1,1]`, `"a":1,"b":[1]`, "the sum is 2"},
	{"`a` and `b.*` add up to 5 times the length of `b`", `"a":0,"b":[]`, `"a":3,"b":[5,2]`, `"a":3,"b":[5]`, "the sum is 8 and the length of `b` is 1"},
	{"`a.*` adds up to `b` plus 1", `"a":[1],"b":0`, `"a":[1,2],"b":2`, `"a":[1,2],"b":3`, "the sum is 3 and `b` is 3"},
	{"`a.*` holds 1 of 'K'", `"a":["K"]`, `"a":["Q","K"]`, `"a":["Q"]`, "the count of 'K' is 0"},
	{"`a.*` and `b` hold no value twice", `"a":[],"b":1`, `"a":[[1,2]],"b":[2,1]`, `"a":[1,2],"b":2`, "the count of 2 is 2"},
	{"`a` never changes", `"a":[]`, `"a":null`, `"a":[0]`, "'_replaced' takes `a` from [] to [0]"},
	{"`a.*` changes only with 'x' or 'y'", `"a":[1]`, `"a":[1]`, `"a":[]`, "'_replaced' takes `a.*` from 1 to nothing"},
	{"with '_replaced', `a.*` changes in 1 place", `"a":[1,1]`, `"a":[1,2]`, `"a":[2,2]`, "'_replaced' changes it in 2 places"},
	{"`a.*` never falls", `"a":{"x":1,"y":5}`, `"a":{"w":0,"y":5}`, `"a":{"y":4}`, "'_replaced' takes `a.y` from 5 to 4"},
	{"`a` changes by -1 to 1", `"a":5`, `"a":4`, `"a":7`, "'_replaced' takes `a` from 5 to 7"},
	{"`a` grows only at the end", `"a":[1]`, `"a":[1,2]`, `"a":[2,1]`, "'_replaced' takes `a` from [1] to [2 1]"},
	{"`a` and `b.*` keep their total", `"a":1,"b":[2]`, `"a":0,"b":[1,2]`, `"a":2,"b":[2]`, "'_replaced' takes the total from 3 to 4"},
	{"`a` gains no element", `"a":[1,2,3]`, `"a":[3,1]`, `"a":[1,1]`, "'_replaced' takes `a` from [1 2 3] to [1 1]"},
	{"in 'p', 'q' or 'r', `a` is 1", `"a":2`, `"phase":"p","a":1`, `"phase":"r","a":2`, "`a` is 2"},
	{"except in 'p', `a` is false", `"a":false`, `"phase":"p","a":true`, `"a":true`, "`a` is true"},
	{"coming from 'p', the phase is 'q'", `"phase":"p"`, `"phase":"q"`, `"phase":"r"`, "the phase is 'r'"},
}

func save(t testing.TB, s *savepoint.Store[savepoint.Doc], id string, states ...string) {
	for _, fields := range states {
		var doc savepoint.Doc
		require.NoError(t, json.Unmarshal([]byte("{"+fields+"}"), &doc))
		must(s.Save(t.Context(), id, doc))
	}
}

func TestCheck_Sentences(t *testing.T) {
	for _, c := range sentences {
		db, docs := open(t, document.Kind("doc"))
		save(t, docs, "good", c.first, c.good)
		save(t, docs, "bad", c.first, c.bad, c.bad)
		assert.Equal(t, []invariant.Violation{{Kind: "doc", ID: "bad", Seq: 2, Rule: c.rule, Found: c.found}}, check(t, written("doc", c.rule), db))
	}
}

// TestParse_Mangled omits and duplicates each word of each rule. Any rule that still parses can be
// checked, and its violations name a valid rule.
func TestParse_Mangled(t *testing.T) {
	db, docs := open(t, document.Kind("doc"))
	save(t, docs, "a", `"a":[1,{"n":2}],"b":3`, `"a":"x","b":[[]]`)
	for _, c := range sentences {
		words := strings.SplitAfter(c.rule, " ")
		for i, word := range words {
			before, after := strings.Join(words[:i], ""), strings.Join(words[i+1:], "")
			for _, text := range []string{before, before + after, before + word + " " + word + after, before + word[1:] + after} {
				rules, err := invariant.Parse(must(json.Marshal(written("doc", text))))
				if err != nil {
					assert.ErrorContains(t, err, "rule 1")
					continue
				}
				for _, v := range check(t, rules, db) {
					if !strings.HasSuffix(v.Rule, " exists") {
						assert.Contains(t, check(t, written("doc", v.Rule), db), v)
					}
				}
			}
		}
	}
}

func TestParse_Refuses(t *testing.T) {
	rule := func(s string) string { return string(must(json.Marshal(written("k", "`a` is 1", s)))) }
	for file, want := range map[string]string{
		"":                            "not a rules file",
		"null":                        `no "kind"`,
		"{\n\"kind\": 3}":             "line 2",
		"{\"kind\": \"k\"}\n\n{}":     "line 3",
		"{\"kind\": \"\\u\"\n\n}":     "line 1",
		"{\"kind\": \"k\n}":           "line 1",
		`{"kind": "k", "rulez": []}`:  `unknown field "rulez"`,
		"{\"kind\": \"\xff\"}":        "UTF-8",
		`{"kind": "\ud83c"}`:          "unpaired UTF-16 surrogate",
		strings.Repeat(" ", 4<<20+1):  "4 MiB",
		rule("a is 1"):                "rule 2, \"a is 1\": expected a `field`",
		rule("`a` is 3 to 1"):         "the smaller number first",
		rule("`a` is 1 or 2"):         `expected the end at "or 2"`,
		rule("`a` is NaN"):            "expected a number",
		rule("`a..b` is 1"):           "each dot",
		rule("`a.*` equals `b.*`"):    "through the same *",
		rule("`a` adds up to `b.*`"):  "`b.*` must be one number",
		rule("`a` sometimes changes"): "expected a verb",
	} {
		_, err := invariant.Parse([]byte(file))
		assert.ErrorContains(t, err, want)
	}
	_, err := invariant.Parse([]byte("\ufeff" + tableRules))
	assert.NoError(t, err)
}

// TestCheck_Breaks checks that a recovery, a mark, a re-creation after Delete and a fork do not
// count as moves, and that the moves after them are still compared.
func TestCheck_Breaks(t *testing.T) {
	ctx := t.Context()
	db, tables := open(t, tableKind())
	play(t, tables, "a", Bet{1}, Bet{1}, Bet{1})
	must(tables.Recover(ctx, "a", savepoint.RecoverOptions{To: savepoint.AtSeq(1)}))
	must(tables.Mark(ctx, "a", 2, nil))
	play(t, tables, "a", Bet{1})
	must(tables.Fork(ctx, "a", savepoint.Latest(), "b"))
	must(tables.Delete(ctx, "a"))
	must(tables.Save(ctx, "a", Table{}))
	rules := written("table", "`Pot` changes by 1")
	assert.Empty(t, check(t, rules, db))
	play(t, tables, "a", Bet{2})
	play(t, tables, "b", Bet{2})
	assert.Len(t, check(t, rules, db), 2)
}

func TestCheck_OtherVersion(t *testing.T) {
	db, tables := open(t, tableKind())
	play(t, tables, "a", Bet{1}, Bet{1})
	rules := written("table", "`Stake` and `Chips.*` add up to 300", "`Seat` is 0 to 2", "`Joker` is true")
	rules.Version, rules.Optional = "0.9.0", []string{"Joker"}
	var got []string
	for v, err := range rules.Check(t.Context(), db, all) {
		got = append(got, fmt.Sprint(v, err))
	}
	require.Len(t, got, 2)
	assert.Regexp(t, "`Stake` exists, but the state lacks it and has `Pot`, which no rule names.*version 0.9.0", got[0])
	assert.Contains(t, got[1], "no state of version 1.0.0 has `Joker`")

	_, err := invariant.Validator(rules, tableKind())
	assert.Regexp(t, "`Stake`.*`Pot`", err)
	rules.Rules = rules.Rules[1:]
	_, err = invariant.Validator(rules, tableKind())
	assert.ErrorContains(t, err, "the kind has version 1.0.0")
	_, err = invariant.Validator(written("chess"), tableKind())
	assert.ErrorContains(t, err, `for kind "chess"`)
}

// A missing scale is reported as a missing field, not as a wrong sum.
func TestCheck_MissingScale(t *testing.T) {
	db, docs := open(t, document.Kind("doc"))
	save(t, docs, "a", `"a":[4]`)
	found := check(t, written("doc", "`a.*` adds up to 2 times `seats`"), db)
	require.Len(t, found, 1)
	assert.Equal(t, "`seats` exists", found[0].Rule)
}

func TestCheck_Ends(t *testing.T) {
	db, tables := open(t, tableKind())
	for _, id := range []string{"a", "b", "c"} {
		play(t, tables, id, Bet{500})
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var errs []error
	for _, err := range written("table", "`Pot` is 0").Check(ctx, db, all) {
		errs = append(errs, err)
		cancel()
	}
	require.Len(t, errs, 2)
	assert.ErrorIs(t, errs[1], context.Canceled)
}

// Only the full error names the rule and its values, also if the application wraps it.
func TestValidator_Why(t *testing.T) {
	kind := tableKind()
	validate := must(invariant.Validator(written("table", "`Pot` is at most 20"), kind))
	wrapped := func(t *Table) error {
		if err := validate(t); err != nil {
			return fmt.Errorf("house rules: %w", err)
		}
		return nil
	}
	for _, kind.Validate = range []func(*Table) error{validate, wrapped} {
		_, tables := open(t, kind)
		_, appended := tables.Append(t.Context(), "a", Bet{21})
		_, saved := tables.Save(t.Context(), "a", Table{Pot: 21})
		_, updated := tables.Update(t.Context(), "a", func(m *savepoint.Machine[Table]) error {
			return fmt.Errorf("bet: %w", m.Append(Bet{21}))
		})
		for _, err := range []error{appended, saved, updated} {
			assert.ErrorContains(t, err, "`Pot` is at most 20, but `Pot` is 21")
			no, ok := errors.AsType[*savepoint.RefusedError](err)
			require.True(t, ok, err)
			assert.EqualError(t, no.Why, "that is not possible now")
		}
	}
}

func TestValidator(t *testing.T) {
	own, kind := errors.New("thirteen"), tableKind()
	kind.Phase = func(t *Table) string { return fmt.Sprint("seat ", t.Seat) }
	kind.Validate = func(t *Table) error { return map[int]error{13: own}[t.Pot] }
	kind.Validate = must(invariant.Validator(written("table", "`Pot` is at least 1", "in 'seat 1', `Pot` is at most 20", "`Pot` never changes"), kind))
	_, tables := open(t, kind)
	_, err := tables.Append(t.Context(), "a", Bet{13})
	assert.ErrorIs(t, err, own)
	_, err = tables.Append(t.Context(), "a", Bet{21})
	assert.ErrorContains(t, err, "`Pot` is 21")
	play(t, tables, "a", Bet{20}, Bet{20})
	_, err = tables.At(t.Context(), "a", savepoint.AtSeq(0))
	assert.NoError(t, err)
}
