package inspect

import (
	"cmp"
	"fmt"
	"math"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/display"
	"github.com/liap-tui/savepoint/internal/text/fieldpath"
)

// Limits on a field search.
const (
	mostWhereBytes = 1000
	mostConditions = 16
)

// where is a search for field values. It matches if all of its conditions hold. The package comment
// describes the syntax.
type where []*condition

// changed is the operator of a condition that is only a field name, such as "Piles". The condition
// holds if the move changed that field.
const changed = ""

type condition struct {
	name   string
	path   fieldpath.Path
	dotted fieldpath.Path // name read with its brackets as parts of keys; nil if it has none
	op     string
	text   string // in lower case
	number any    // text parsed as a number, or nil

	known  bool           // some state had the field
	onText bool           // in some state, the field held text
	before map[string]any // for changed: the values in the previous state, by path
}

// term matches what follows the path in a condition: an operator and a value ("Round=3"), a number
// ("round 3"), or nothing ("Piles").
var term = regexp.MustCompile(`^(?:\s*(==?|!=|<=?|>=?|~)\s*("(?:[^"\\]|\\.)*"|[^\s,"=<>~][^\s,"]*)|\s+(-?[0-9]+))?(?:[\s,]+|$)`)

// bareName matches a path whose keys may contain brackets, such as Bids.[EU]ann.
var bareName = regexp.MustCompile(`^[^\s,"=!<>~]+`)

// parseWhere parses a search. It returns nil if text has no conditions.
func parseWhere(text string) (w where, err error) {
	if len(text) > mostWhereBytes {
		return nil, wrongf("where is %d bytes long: use at most %d", len(text), mostWhereBytes)
	}
	for text = strings.TrimSpace(text); text != ""; {
		path, rest, err := fieldpath.CutCondition(text)
		m := term.FindStringSubmatch(rest)
		if name := bareName.FindString(text); name != "" && (err != nil || m == nil) {
			path = fieldpath.Dotted(name)
			rest = text[len(name):]
			err = nil
			m = term.FindStringSubmatch(rest)
		}
		if err != nil || m == nil {
			return nil, wrongf(`where: %.40q is not a condition: write Round=3, Players[0].Score>=10 or Name="Bot 1"`, text)
		}
		c := &condition{name: strings.Trim(strings.TrimSuffix(text, rest), `"`), path: path, op: m[1], text: m[2] + m[3]}
		if slices.ContainsFunc(path, func(s fieldpath.Step) bool { return s.Bracketed }) {
			c.dotted = fieldpath.Dotted(c.name)
		}
		if c.op == "==" || m[3] != "" {
			c.op = "="
		}
		if strings.HasPrefix(c.text, `"`) {
			if c.text, err = strconv.Unquote(c.text); err != nil {
				return nil, wrongf(`where: cannot parse %.40s: write \ as \\`, m[2])
			}
		}
		c.number, c.text = numberOf(c.text), strings.ToLower(c.text)
		w, text = append(w, c), rest[len(m[0]):]
		if len(w) > mostConditions {
			return nil, wrongf("where has too many conditions: use at most %d", mostConditions)
		}
	}
	return w, nil
}

// numberOf parses a number into one of the types that documents use. It returns nil if text is not
// a number.
func numberOf(text string) any {
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		return n
	}
	if n, err := strconv.ParseUint(text, 10, 64); err == nil {
		return n
	}
	if n, err := strconv.ParseFloat(text, 64); err == nil {
		return n
	}
	return nil
}

// holds reports whether a state satisfies all conditions. A condition with the operator changed
// compares the state with the state passed to the previous call.
func (w where) holds(state map[string]any) bool {
	all := true
	for _, c := range w {
		all = c.holds(state) && all
	}
	return all
}

// unknown returns the field names that have not occurred in any state so far.
func (w where) unknown() []string {
	return w.names(func(c *condition) bool { return !c.known })
}

// textless returns the names of the fields that are compared with text, as in Round=abc, but have
// held none in any state so far.
func (w where) textless() []string {
	return w.names(func(c *condition) bool {
		return c.op != changed && c.number == nil && c.text != "null" && !c.onText
	})
}

func (w where) names(of func(*condition) bool) []string {
	names := []string{}
	for _, c := range w {
		if of(c) {
			names = append(names, c.name)
		}
	}
	return names
}

func (c *condition) holds(state map[string]any) bool {
	there := false
	match := false
	now := map[string]any{}
	c.values(state, func(path []step, v any) {
		there = true
		if c.op == changed {
			now[fmt.Sprint(path)] = v
		} else {
			match = match || c.matches(v)
		}
	})
	c.known = c.known || there
	switch c.op {
	case changed:
		match, c.before = c.before != nil && !codec.Equal(c.before, now), now
	case "!=":
		match = there && !match
	}
	return match
}

// values calls visit with each value that the condition refers to. A path with brackets that leads
// from the top of the state to a value refers to only that value, as it does where it is printed.
// Any other path may start at any depth.
func (c *condition) values(state map[string]any, visit func([]step, any)) {
	isExact := len(c.path) == 0 || c.dotted != nil
	// A name alone asks whether a pointer has changed, and not its target.
	if isExact || len(c.path) > 1 || c.op != changed {
		if v, ok := display.Find(state, c.path); ok {
			visit(nil, v)
			if isExact {
				return
			}
		}
	}
	walk(state, make([]step, 0, 8), func(path []step, v any) {
		if endsWith(path, c.path) || (c.dotted != nil && endsWith(path, c.dotted)) {
			visit(path, v)
		}
	})
}

// A step is one element of a path: a field name or an index.
type step struct {
	name  string
	index bool
}

// walk calls visit with each value in a document.
func walk(v any, path []step, visit func([]step, any)) {
	visit(path, v)
	switch v := v.(type) {
	case []any:
		for i, e := range v {
			walk(e, append(path, step{strconv.Itoa(i), true}), visit)
		}
	case map[string]any:
		for k, e := range v {
			walk(e, append(path, step{k, false}), visit)
		}
	case map[int64]any:
		for k, e := range v {
			walk(e, append(path, step{strconv.FormatInt(k, 10), true}), visit)
		}
	case map[uint64]any:
		for k, e := range v {
			walk(e, append(path, step{strconv.FormatUint(k, 10), true}), visit)
		}
	}
}

// endsWith reports whether path ends with want. want may omit indexes, so Players.Score matches
// Players.2.Score, but not before a bracket: Board[1] does not match Board[0][1].
//
// A condition that is only an index matches nothing. Such a condition is the remainder of an
// unquoted value, like the 1 in Name=Bot 1.
func endsWith(path []step, want fieldpath.Path) bool {
	left := len(want)
	for i := len(path) - 1; i >= 0 && left > 0; i-- {
		if display.Matches(want[left-1], path[i].name) && (left > 1 || !path[i].index) {
			left--
		} else if !path[i].index || left == len(want) || want[left].Bracketed {
			return false
		}
	}
	return left == 0
}

// matches reports whether v satisfies the condition. If v is a list, one matching element is
// enough. matches treats the operator != like =; the caller, condition.holds, negates the result.
func (c *condition) matches(v any) bool {
	var order int
	switch v := v.(type) {
	case []any:
		return slices.ContainsFunc(v, c.matches)
	case nil:
		return c.text == "null" && (c.op == "=" || c.op == "!=")
	case bool:
		return c.matches(strconv.FormatBool(v))
	case time.Time:
		return c.matches(v.Format(time.RFC3339Nano))
	case display.Number:
		have, want := longNumber(string(v)), longNumber(c.text)
		if have == nil || want == nil || c.op == "~" {
			return c.op == "~" && c.matches(string(v))
		}
		order = have.Cmp(want)
	case string:
		v, c.onText = strings.ToLower(v), true
		if c.op == "~" {
			return strings.Contains(v, c.text)
		}
		order = cmp.Compare(v, c.text)
	default:
		have, want := exact(v), exact(c.number)
		if have == nil || want == nil {
			return false
		}
		if c.op == "~" {
			return c.matches(fmt.Sprint(v))
		}
		order = have.Cmp(want)
	}
	return strings.IndexByte(c.op, "<=>"[order+1]) >= 0
}

// longNumber parses a number with enough precision for all the digits that fit in a search. It
// returns nil if text is longer than mostWhereBytes, or is not a number.
func longNumber(text string) *big.Float {
	if len(text) > mostWhereBytes {
		return nil
	}
	n, _, _ := big.ParseFloat(text, 10, 4*mostWhereBytes, big.ToNearestEven) // nil after an error
	return n
}

// exact converts a number to a big.Float without rounding. It returns nil for any other value.
func exact(v any) *big.Float {
	switch v := v.(type) {
	case int64:
		return new(big.Float).SetInt64(v)
	case uint64:
		return new(big.Float).SetUint64(v)
	case float64:
		if !math.IsNaN(v) {
			return big.NewFloat(v)
		}
	}
	return nil
}
