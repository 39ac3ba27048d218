package invariant

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/liap-tui/savepoint/internal/text/jsonerr"
	"github.com/liap-tui/savepoint/internal/text/plural"
	"github.com/liap-tui/savepoint/internal/text/textfile"
)

// Rules holds the invariants of a kind. A rules file contains a Rules value, encoded with
// encoding/json. A handwritten file needs only Kind and the Text of each rule.
type Rules struct {
	Kind string `json:"kind"`
	// Version is the version of the kind that the rules are for. Learn sets it to the latest
	// version among the stored machines.
	Version  string `json:"version,omitempty"`
	Machines int    `json:"machines"` // the number of machines read
	States   int64  `json:"states"`
	// Dropped is the number of candidate rules that Learn discarded. They held in the half of the
	// machines that they were derived from, but the other half did not confirm them.
	Dropped int      `json:"dropped"`
	Notes   []string `json:"notes,omitempty"` // what Learn omitted, and why
	// Warning is set if Learn had too few machines, so that correct games may often break these
	// rules. The text explains why Learn concluded this, and how many machines to use.
	Warning string `json:"warning,omitempty"`
	Rules   []Rule `json:"rules"`
	// Optional lists the fields that a state may lack, such as "Players.*.Team". If any other field
	// that a rule names is missing, that is a violation.
	Optional []string `json:"optional,omitempty"`
}

// A Rule is one invariant. Only Text affects checking; the other fields are informational.
type Rule struct {
	// Core marks the few rules that are the most likely to be real rules of the game. Learn lists
	// them first. They state, for example, that a total stays constant, that no value occurs twice,
	// that one number is a multiple of another, or that only one event changes a field.
	Core bool   `json:"core,omitempty"`
	Text string `json:"rule"` // a sentence, as described in the package documentation
	// Machines shows how well the rule was tested. Learn derives rules from one half of the
	// machines and tests them on the other half. Machines is the number of test machines in which
	// the rule applied to some state. For a rule with several subjects, it is the lowest count of
	// any subject.
	Machines int   `json:"machines"`
	States   int64 `json:"states"`
	// Nearest describes an example state that helps you judge the rule. Learn uses the first of
	// these that exists, and otherwise leaves Nearest empty:
	//   - A state that shows why the rule needs its condition. For a rule that begins with "in
	//     'turn'", this is a state in another phase, for which the rest of the rule is false. Of
	//     all such states, Learn picks the one that comes closest to satisfying the rule.
	//   - A state with a value at the limit of the rule's range.
	Nearest string `json:"nearest,omitempty"`
}

const maxFile = 4 << 20

// Parse parses a rules file of at most 4 MiB. It returns an error for an unknown JSON key, or for a
// rule whose text does not follow the syntax in the package documentation.
func Parse(file []byte) (*Rules, error) {
	if len(file) > maxFile {
		return nil, fmt.Errorf("invariant: a rules file may be at most %d MiB", maxFile>>20)
	}
	file, err := textfile.DecodeJSON(file)
	if err != nil {
		return nil, fmt.Errorf("invariant: %w", err)
	}
	r := &Rules{}
	if err = json.Unmarshal(file, r); err == nil { // Unmarshal rejects trailing data; the Decoder rejects unknown keys
		dec := json.NewDecoder(bytes.NewReader(file))
		dec.DisallowUnknownFields()
		err = dec.Decode(r)
	}
	if err != nil {
		return nil, fmt.Errorf("invariant: %snot a rules file: %w", lineOf(file, err), err)
	}
	if _, err := r.compile(); err != nil {
		return nil, err
	}
	return r, nil
}

func lineOf(file []byte, err error) string {
	if !json.Valid(file) {
		return fmt.Sprintf("line %d: ", jsonerr.Line(file))
	}
	if e, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		before := file[:min(int(e.Offset), len(file))]
		return fmt.Sprintf("line %d: ", 1+bytes.Count(before, []byte("\n")))
	}
	return ""
}

// String returns a readable report: a summary, the warning and notes, and a line for each rule.
// Any rules with Rule.Core set come first under their own heading.
func (r *Rules) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s: %s from %s, %s; the unseen half dropped %d", r.Kind, plural.Count(len(r.Rules), "rule"), plural.Count(r.Machines, "machine"), plural.Count(r.States, "state"), r.Dropped)
	if r.Warning != "" {
		b.WriteString("\nwarning: " + r.Warning)
	}
	for _, note := range r.Notes {
		b.WriteString("\nnote: " + note)
	}
	var core, other strings.Builder
	for _, rule := range r.Rules {
		section := &other
		if rule.Core {
			section = &core
		}
		fmt.Fprintf(section, "\n%s (%s)", rule.Text, plural.Count(rule.Machines, "machine"))
	}
	if core.Len() > 0 {
		b.WriteString("\n\nCore rules:" + core.String())
		if other.Len() > 0 {
			b.WriteString("\n\nOther rules:")
		}
	}
	b.WriteString(other.String())
	return b.String()
}
