package invariant

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"reflect"
	"slices"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/errs"
)

// A Violation reports a state that breaks a rule.
type Violation struct {
	Kind string `json:"kind"`
	ID   string `json:"id"`
	Seq  uint64 `json:"seq"` // the record that produced the state
	// Rule is the sentence of the broken rule. If the sentence has several subjects that are
	// checked separately, Rule names only the subject that breaks it.
	Rule  string `json:"rule"`
	Found string `json:"found"` // what the state contains instead
}

func (v Violation) String() string {
	return fmt.Sprintf("%s %q at %d: %s, but %s", v.Kind, v.ID, v.Seq, v.Rule, v.Found)
}

// A checker holds the rules of one kind, parsed into claims, and tests states against them. It is
// immutable.
type checker struct {
	kind, version      string
	terms              *terms
	claims             []*claim
	texts              []string // the sentence of each claim
	required, optional []*term  // fields
}

func (r *Rules) compile() (*checker, error) {
	if r == nil || r.Kind == "" {
		return nil, errors.New(`invariant: the rules have no "kind": set it to the name of the kind that they are for`)
	}
	c := &checker{kind: r.Kind, version: r.Version, terms: newTerms()}
	for i, rule := range r.Rules {
		claims, err := parseSentence(c.terms, rule.Text)
		if err != nil {
			return nil, fmt.Errorf("invariant: rule %d, %.80q: %w; the documentation of package invariant lists the sentences that a rule may use", i+1, rule.Text, err)
		}
		for _, one := range claims {
			c.claims, c.texts = append(c.claims, one), append(c.texts, one.String())
		}
	}
	for _, t := range c.terms.all {
		if t.op == opField && slices.Contains(r.Optional, t.path) {
			c.optional = append(c.optional, t)
		} else if t.op == opField {
			c.required = append(c.required, t)
		}
	}
	return c, nil
}

// violations yields the text of each rule that the state f breaks, with a function that describes
// the offending values. If the state lacks a required field, violations reports that once, and
// skips the rules about the field.
func (c *checker) violations(f *frame) iter.Seq2[string, func() string] {
	return func(yield func(string, func() string) bool) {
		var missing []*term
		for _, t := range c.required {
			if object := f.column(t).lacks; object != nil {
				missing = append(missing, t)
				if !yield(t.String()+" exists", func() string { return c.lacking(t, object) }) {
					return
				}
			}
		}
		for i, claim := range c.claims {
			if !claim.when.covers(f.cell) {
				continue
			}
			r := claim.measure(f)
			if !r.within(claim.span) && !slices.ContainsFunc(missing, claim.needs) && !yield(c.texts[i], func() string { return claim.found(f, r) }) {
				return
			}
		}
	}
}

func (p *probe) needs(field *term) bool {
	return p.per.under(field) || slices.ContainsFunc(p.terms, func(t *term) bool { return t.under(field) })
}

// lacking returns the message for a field t that is missing from object. The message lists the
// object's fields that no rule mentions, since one of them may be t under a new name.
func (c *checker) lacking(t *term, object map[string]any) string {
	others := slices.DeleteFunc(slices.Sorted(maps.Keys(object)), func(name string) bool { return c.terms.byKey[termKey{t.parent, opField, name}] != nil })
	text := "the state lacks it"
	if len(others) > 0 {
		text += " and has " + list(others[:min(len(others), 5)], "and", func(s string) string { return fmt.Sprintf("`%.60s`", segment(s)) }) + ", which no rule names"
	}
	return text + c.advice()
}

func (c *checker) advice() string {
	text := ": if the kind has changed, edit the rules or learn them again"
	if c.version != "" {
		text += " (they are for version " + c.version + ")"
	}
	return text
}

// Check tests every state of the machines that o selects against the rules. For each machine and
// rule, it yields the first state that breaks the rule. States that a recovery has rolled back are
// still part of the history, and are checked too. The kind must be registered.
//
// You can continue the loop after an error for a single machine.
//
// Check yields a final error if Rules.Version is set and differs from the latest stored version of
// the kind, and a field in Rules.Optional occurs in none of the states. That field may have been
// renamed, in which case its rules have passed without testing anything.
func (r *Rules) Check(ctx context.Context, db *savepoint.DB, o savepoint.ListOptions) iter.Seq2[Violation, error] {
	return func(yield func(Violation, error) bool) {
		c, err := r.compile()
		var info savepoint.KindInfo
		if err == nil {
			info, err = kindInfo(ctx, db, c.kind)
		}
		if err != nil {
			yield(Violation{}, err)
			return
		}
		run := checking{checker: c, db: db, frames: framer{terms: c.terms}, unseen: slices.Clone(c.optional), yield: yield}
		for h, err := range db.List(ctx, c.kind, o) {
			if (err != nil && !run.fail(ctx, h.ID, err)) || (err == nil && !run.machine(ctx, h.ID)) {
				return
			}
		}
		if now := latestVersion(info); c.version != "" && c.version != now && len(run.unseen) > 0 {
			yield(Violation{}, fmt.Errorf("invariant: an optional field of the rules may have been renamed, because no state of version %s has %s%s", now, list(run.unseen, "or", (*term).String), c.advice()))
		}
	}
}

// checking holds the state of one Check call. Its methods report whether the call should continue.
type checking struct {
	*checker
	db     *savepoint.DB
	frames framer
	unseen []*term
	yield  func(Violation, error) bool
}

func (c *checking) fail(ctx context.Context, id string, err error) bool {
	return c.yield(Violation{Kind: c.kind, ID: id}, fmt.Errorf("invariant: check %s %.60q: %w", c.kind, id, err)) && !fatal(ctx, err)
}

func (c *checking) machine(ctx context.Context, id string) bool {
	reported := map[string]bool{}
	for s, err := range history(ctx, c.db, c.kind, id, savepoint.EventRange{}) {
		if err != nil {
			if !errors.Is(err, savepoint.ErrNotFound) && !c.fail(ctx, id, err) { // it may have been purged since it was listed
				return false
			}
			continue
		}
		f := c.frames.frame(s)
		c.unseen = slices.DeleteFunc(c.unseen, func(t *term) bool { return f.column(t).has })
		for rule, found := range c.violations(f) {
			if !reported[rule] && !c.yield(Violation{c.kind, id, s.head.Seq, rule, found()}, nil) {
				return false
			}
			reported[rule] = true
		}
	}
	return true
}

// Validator returns a validation function to assign to k.Validate. The returned function first
// calls the existing k.Validate, and then rejects a state that breaks a rule. It sees only one
// state at a time, so it skips the rules about the event or the previous state.
//
// A rejected write fails with a [savepoint.RefusedError]. The error's message names the rule and
// the values that break it, and is meant for your log. The error's Why field contains neither the
// rule nor the values, and is safe to send to a player.
//
// The database also calls k.Validate when it rebuilds a stored machine. A stored machine that
// breaks a rule can therefore no longer be loaded, so run [Rules.Check] first.
//
// Validator returns an error for rules of another kind or version, and for rules about fields that
// the kind's initial state lacks.
func Validator[S any](r *Rules, k savepoint.Kind[S]) (func(*S) error, error) {
	c, err := r.compile()
	if err != nil {
		return nil, err
	}
	if c.kind != k.Name {
		return nil, fmt.Errorf("invariant: the rules are for kind %q, not %q", c.kind, k.Name)
	}
	var fresh S
	if k.New != nil {
		fresh = k.New()
	}
	names := codec.TupleNames(codec.Shape(reflect.TypeFor[S]()))
	first, err := document(&fresh, names)
	if err != nil {
		return nil, fmt.Errorf("invariant: %w", err)
	}
	if err := c.fits(first, reflect.TypeFor[S]().Kind() == reflect.Struct, k.Version); err != nil {
		return nil, err
	}
	return func(s *S) error {
		if k.Validate != nil {
			if err := k.Validate(s); err != nil {
				return err
			}
		}
		doc, err := document(s, names)
		if err != nil {
			return errs.Concealed{Err: err}
		}
		if same(doc, first) { // The initial state is exempt: replays start from it, and no record produces it.
			return nil
		}
		var at cell
		if k.Phase != nil {
			at.phase = k.Phase(s)
		}
		for rule, found := range c.violations(new(frame).set(c.terms, doc, at)) {
			return errs.Concealed{Err: fmt.Errorf("invariant: %s, but %s", rule, found())}
		}
		return nil
	}, nil
}

// fits returns an error if the rules do not match a kind with the initial state first and the
// version v. It checks for missing fields only if the state is a struct, because the initial value
// of another type, such as a map, does not show which fields exist.
func (c *checker) fits(first map[string]any, isStruct bool, v savepoint.Version) error {
	var errs []error
	f := new(frame).set(c.terms, first, cell{})
	for _, t := range c.required {
		if object := f.column(t).lacks; object != nil && isStruct {
			errs = append(errs, fmt.Errorf(`invariant: the rules do not fit the kind's initial state: they require the field %s (it is not listed as "optional"), but %s`, t, c.lacking(t, object)))
		}
	}
	if v == (savepoint.Version{}) {
		v = savepoint.V(1, 0, 0)
	}
	if errs == nil && c.version != "" && c.version != v.String() {
		return fmt.Errorf("invariant: the rules are for another version of the kind; the kind has version %s%s", v, c.advice())
	}
	return errors.Join(errs...)
}

// document converts a state to a document like the ones that DB.States returns. If the state is a
// struct that is stored as a list, names holds the names of its fields.
func document(state any, names []string) (map[string]any, error) {
	v, err := codec.Normalize(state)
	if doc, ok := v.(map[string]any); ok || err != nil {
		return doc, err
	}
	values, _ := v.([]any)
	if len(names) == 0 || len(names) < len(values) {
		return map[string]any{"": v}, nil
	}
	doc := map[string]any{}
	for i, v := range values {
		doc[names[i]] = v
	}
	return doc, nil
}
