package invariant

import "strings"

// A predicate is a sentence ending that has no parameters, such as "never changes", with the form
// and interval that it stands for. one is the singular wording, and many is the plural.
type predicate struct {
	one, many string
	form      form
	span      span
}

var predicates = []predicate{
	{"holds no value twice", "hold no value twice", formDistinct, zero},
	{"never changes", "never change", formChanged, zero},
	{"never falls", "never fall", formDelta, fromZeroOn},
	{"never rises", "never rise", formDelta, upToZero},
	{"grows only at the end", "grow only at the end", formAppend, upToZero},
	{"gains no element", "gain no element", formShrink, upToZero},
	{"keeps its total", "keep their total", formKept, zero},
}

// joint reports whether a rule of this form constrains all its subjects together, as a sum does. A
// rule of any other form has a separate claim for each subject.
func (f form) joint() bool {
	return f == formSum || f == formDistinct || f == formCount || f == formKept
}

func list[T any](all []T, last string, text func(T) string) string {
	var b strings.Builder
	for i, v := range all {
		if i > 0 && i == len(all)-1 {
			b.WriteString(" " + last + " ")
		} else if i > 0 {
			b.WriteString(", ")
		}
		b.WriteString(text(v))
	}
	return b.String()
}

func (s span) String() string {
	switch {
	case s.exact():
		return literal(s.lo)
	case s.hi == inf:
		return "at least " + literal(s.lo)
	case s.lo == -inf:
		return "at most " + literal(s.hi)
	}
	return literal(s.lo) + " to " + literal(s.hi)
}

func (w *condition) String() string {
	return axisWords[w.axis] + " " + list(w.names, "or", func(s string) string { return literal(s) })
}

func (c *claim) String() string { return sentence([]*claim{c}) }

// sentence returns one sentence for claims that differ only in their subject or in the value that
// they count.
func sentence(claims []*claim) string {
	c := claims[0]
	subjects := c.terms
	if !c.form.joint() {
		subjects = nil
		for _, c := range claims {
			subjects = append(subjects, c.terms[0])
		}
	}
	verb := func(one, many string) string {
		if len(subjects) > 1 || subjects[0].op == opKeys {
			one = many
		}
		return list(subjects, "and", (*term).String) + " " + one
	}
	switch {
	case c.when.axis == always:
		return statement(claims, verb)
	case c.when.except && c.form == formChanged && c.span == zero:
		return verb("changes", "change") + " only " + c.when.String()
	case c.when.except:
		return "except " + c.when.String() + ", " + statement(claims, verb)
	}
	return c.when.String() + ", " + statement(claims, verb)
}

func statement(claims []*claim, verb func(one, many string) string) string {
	c := claims[0]
	for _, p := range predicates {
		if p.form == c.form && p.span == c.span {
			return verb(p.one, p.many)
		}
	}
	switch c.form {
	case formEqual:
		return verb("equals ", "equal ") + c.multipleOf(c.terms[1])
	case formAmong:
		return verb("is", "are") + " among " + c.terms[1].String()
	case formSum:
		if c.per != nil {
			return verb("adds", "add") + " up to " + c.multipleOf(c.per)
		}
		return verb("adds", "add") + " up to " + c.span.String()
	case formCount:
		return verb("holds ", "hold ") + list(claims, "and", func(c *claim) string { return c.span.String() + " of " + literal(c.values[0]) })
	case formSet:
		if len(c.values) == 1 {
			return verb("is ", "are ") + literal(c.values[0])
		}
		return verb("is", "are") + " one of " + list(c.values, "or", literal)
	case formChanged:
		s := verb("changes", "change") + " in " + c.span.String() + " place"
		if c.span.hi != 1 {
			s += "s"
		}
		return s
	case formDelta:
		return verb("changes", "change") + " by " + c.span.String()
	}
	return verb("is ", "are ") + c.span.String()
}

// multipleOf returns the right side of an equation, such as "4 times `Piles` plus 1".
func (c *claim) multipleOf(t *term) string {
	s := t.String()
	if c.factor != 1 {
		s = literal(c.factor) + " times " + s
	}
	if c.span.lo > 0 {
		s += " plus " + literal(c.span.lo)
	} else if c.span.lo < 0 {
		s += " minus " + literal(-c.span.lo)
	}
	return s
}
