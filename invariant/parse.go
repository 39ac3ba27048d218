package invariant

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const maxDepth = 64 // the maximum depth of a path, the same as for a stored state

var token = regexp.MustCompile("`[^`]*`|'[^']*'|,|[^\\s,]+")

// A parser parses one sentence. After an error, it discards the remaining words.
type parser struct {
	terms *terms
	words []string
	err   error
}

func parseSentence(ts *terms, text string) ([]*claim, error) {
	p := &parser{terms: ts, words: token.FindAllString(text, -1)}
	var c claim
	c.when = p.condition(p.take("except"))
	if c.when.axis != always && !p.take(",") {
		p.want("a comma")
	}
	subjects := []*term{p.term()}
	for p.take(",", "and") {
		subjects = append(subjects, p.term())
	}
	var claims []*claim
	p.predicate(&c)
	switch {
	case c.form == formCount:
		for more := true; more; more = p.take(",", "and") {
			s := p.span()
			if !p.take("of") {
				p.want(`"of"`)
			}
			claims = append(claims, &claim{probe{form: formCount, terms: subjects}.with(p.value()), c.when, s})
		}
	case c.form.joint():
		c.terms, claims = subjects, []*claim{&c}
	default:
		for _, t := range subjects {
			one := c
			one.terms = append([]*term{t}, c.terms...)
			if p.err == nil && c.form == formEqual && !pairable(t, c.terms[0]) {
				return nil, fmt.Errorf("%s has several values that cannot be paired with the values of %s: compare with a single number, or use two paths that go through the same *, such as `Players.*.Bet` and `Players.*.Chips`", c.terms[0], t)
			}
			claims = append(claims, &one)
		}
	}
	if len(p.words) > 0 {
		p.want("the end")
	}
	return claims, p.err
}

// pairable reports whether the values of a and b can be compared in pairs. They can if b has a
// single value, or if both terms range over the same *.
func pairable(a, b *term) bool { return b.single() || a.scope == b.scope }

func (p *parser) want(what string) {
	if p.err == nil && len(p.words) == 0 {
		p.err = fmt.Errorf("the rule is incomplete: expected %s at the end", what)
	} else if p.err == nil {
		p.err = fmt.Errorf("expected %s at %.40q", what, strings.Join(p.words, " "))
	}
	p.words = nil
}

// take consumes one of the phrases if it comes next, and reports whether it did.
func (p *parser) take(phrases ...string) bool {
	for _, phrase := range phrases {
		if words := strings.Fields(phrase); len(words) <= len(p.words) && slices.Equal(words, p.words[:len(words)]) {
			p.words = p.words[len(words):]
			return true
		}
	}
	return false
}

func (p *parser) peek(i int) string {
	if i >= len(p.words) {
		return ""
	}
	return p.words[i]
}

func quotedBy(word string, quote byte) bool {
	return len(word) > 1 && word[0] == quote && word[len(word)-1] == quote
}

func (p *parser) skip() { p.words = p.words[min(1, len(p.words)):] }

func (p *parser) unescape(s string) string {
	s, err := strconv.Unquote(`"` + s + `"`)
	if err != nil {
		p.want("the escapes of a string of Go")
	}
	return s
}

func (p *parser) condition(except bool) condition {
	for a := inPhase; a <= fromPhase; a++ {
		if p.take(axisWords[a]) {
			w := condition{a, []string{p.text()}, except}
			for quotedBy(p.peek(1), '\'') && p.take(",", "or") {
				w.names = append(w.names, p.text())
			}
			return w
		}
	}
	if except {
		p.want(`"in", "with" or "coming from"`)
	}
	return condition{}
}

func (p *parser) text() string {
	defer p.skip()
	if word := p.peek(0); quotedBy(word, '\'') {
		return p.unescape(word[1 : len(word)-1])
	}
	p.want("a 'name'")
	return ""
}

func (p *parser) atNumber() bool {
	x, err := strconv.ParseFloat(p.peek(0), 64)
	return err == nil && !math.IsNaN(x) && !math.IsInf(x, 0)
}

func (p *parser) number() float64 {
	defer p.skip()
	if !p.atNumber() {
		p.want("a number")
	}
	x, _ := strconv.ParseFloat(p.peek(0), 64)
	return x
}

func (p *parser) value() any {
	if n, err := strconv.ParseInt(p.peek(0), 10, 64); err == nil {
		p.skip()
		return n
	}
	switch {
	case p.take("true"):
		return true
	case p.take("false"):
		return false
	case p.atNumber():
		return p.number()
	case !quotedBy(p.peek(0), '\''):
		p.want("a number, a 'text', true or false")
	}
	return p.text()
}

func (p *parser) span() span {
	switch {
	case p.take("at least"):
		return span{p.number(), inf}
	case p.take("at most"):
		return span{-inf, p.number()}
	}
	words, lo := p.words, p.number()
	s := span{lo, lo}
	if p.take("to") {
		s.hi = p.number()
	}
	if s.empty() {
		p.words = words
		p.want("the smaller number first")
	}
	return s
}

func (p *parser) term() *term {
	for o := opLength; o <= opPhase; o++ {
		if !p.take(opWords[o]) {
			continue
		}
		if o == opPhase {
			return p.terms.of(p.terms.root, o, "")
		}
		return p.terms.of(p.path(), o, "")
	}
	return p.path()
}

func (p *parser) path() *term {
	defer p.skip()
	t, word := p.terms.root, p.peek(0)
	switch {
	case !quotedBy(word, '`'):
		p.want("a `field`")
	case strings.Count(word, ".") > maxDepth:
		p.want(fmt.Sprintf("a path with %d dots at most", maxDepth))
	case word != "``":
		for name := range strings.SplitSeq(word[1:len(word)-1], ".") {
			switch name {
			case "":
				p.want("a name on both sides of each dot")
			case "*":
				t = p.terms.of(t, opEach, "")
			case `""`:
				t = p.terms.of(t, opField, "")
			default:
				t = p.terms.of(t, opField, p.unescape(name))
			}
		}
	}
	return t
}

// predicate parses the part of a sentence that follows the subjects, and stores the result in c.
// For formCount it parses only the verb, and leaves the counts to the caller.
func (p *parser) predicate(c *claim) {
	for _, fixed := range predicates {
		if p.take(fixed.one, fixed.many) {
			c.form, c.span = fixed.form, fixed.span
			return
		}
	}
	switch {
	case p.take("equals", "equal"):
		c.form, c.terms = formEqual, []*term{p.multiple(c)}
	case p.take("is among", "are among"):
		c.form, c.terms = formAmong, []*term{p.term()}
	case p.take("is", "are"):
		if p.atNumber() || p.peek(0) == "at" {
			c.form, c.span = formRange, p.span()
			return
		}
		p.take("one of")
		values := []any{p.value()}
		for p.take(",", "or") {
			values = append(values, p.value())
		}
		c.probe = probe{form: formSet}.with(values...)
	case p.take("adds up to", "add up to"):
		p.sum(c)
	case p.take("holds", "hold"):
		c.form = formCount
	case c.when.axis == always && p.take("changes only", "change only"):
		c.form, c.when = formChanged, p.condition(true)
	case p.take("changes by", "change by"):
		c.form, c.span = formDelta, p.span()
	case p.take("changes in", "change in"):
		c.form, c.span = formChanged, p.span()
		if !p.take("place", "places") {
			p.want(`"places"`)
		}
	default:
		p.want(`a verb such as "is", "equals", "holds" or "never changes"`)
	}
}

// sum parses what follows "add up to": a range, or a multiple of a single number.
func (p *parser) sum(c *claim) {
	c.form = formSum
	if next := p.peek(0); p.peek(1) != "times" && next != "the" && !quotedBy(next, '`') {
		c.span = p.span()
	} else if c.per = p.multiple(c); p.err == nil && !c.per.single() {
		p.err = fmt.Errorf("%s must be one number, but it can have several values: use a path without *, or add the values up with \"the total of\"", c.per)
	}
}

// multiple parses the right side of an equation. It sets the factor and span of c, and returns the
// term.
func (p *parser) multiple(c *claim) *term {
	c.factor = 1
	if p.atNumber() {
		c.factor = p.number()
		if !p.take("times") {
			p.want(`"times"`)
		}
	}
	t := p.term()
	if p.take("plus") {
		c.span.lo = p.number()
	} else if p.take("minus") {
		c.span.lo = -p.number()
	}
	c.span.hi = c.span.lo
	return t
}
