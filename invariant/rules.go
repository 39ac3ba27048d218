package invariant

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/liap-tui/savepoint/internal/textfile"
)

// Rules are the invariants of a kind. Their file is what package encoding/json makes of them. One that is written by hand needs Kind, and
// the Text of each rule.
type Rules struct {
	Kind     string   `json:"kind"`
	Version  string   `json:"version,omitempty"` // the newest one that had written a machine
	Machines int      `json:"machines"`          // that were read
	States   int64    `json:"states"`
	Dropped  int      `json:"dropped"`         // candidates that held in one half of the machines, and that the other half did not confirm
	Notes    []string `json:"notes,omitempty"` // what Learn has left out, and why
	Rules    []Rule   `json:"rules"`
	// Optional are the fields that a state may lack, such as "Players.*.Team". It is a violation to lack any other that a rule names.
	Optional []string `json:"optional,omitempty"`
}

// Rule is one invariant. Only Text has an effect.
type Rule struct {
	Text     string `json:"rule"`     // a sentence, as the package's documentation describes them
	Machines int    `json:"machines"` // of the unseen half, in which it applied; of several subjects the rarest counts
	States   int64  `json:"states"`
	// Nearest is the nearest counter-example: of the states that the rule's condition leaves out, the one that misses it by the least.
	// Without one it is a state at the limit of the rule's range. It is empty if no state is nearer than the others.
	Nearest string `json:"nearest,omitempty"`
}

const maxFile = 4 << 20

// Parse reads a file of rules, of at most 4 MiB. Unknown keys and sentences that it does not understand are errors.
func Parse(file []byte) (*Rules, error) {
	if len(file) > maxFile {
		return nil, fmt.Errorf("invariant: a file of rules has %d MiB at most", maxFile>>20)
	}
	file, err := textfile.UTF8(file)
	if err == nil {
		err = textfile.Valid(file)
	}
	if err != nil {
		return nil, fmt.Errorf("invariant: %w", err)
	}
	r := &Rules{}
	if err = json.Unmarshal(file, r); err == nil { // it refuses what follows the object, and a Decoder unknown keys
		dec := json.NewDecoder(bytes.NewReader(file))
		dec.DisallowUnknownFields()
		err = dec.Decode(r)
	}
	if err != nil {
		return nil, fmt.Errorf("invariant: %snot a file of rules: %w", lineOf(file, err), err)
	}
	if _, err := r.compile(); err != nil {
		return nil, err
	}
	return r, nil
}

func lineOf(file []byte, err error) string {
	var offset int64
	if e, ok := errors.AsType[*json.SyntaxError](err); ok {
		offset = e.Offset
	} else if e, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		offset = e.Offset
	} else {
		return ""
	}
	return fmt.Sprintf("line %d: ", 1+bytes.Count(file[:min(int(offset), len(file))], []byte("\n")))
}

// String returns the report for people: a summary, and a line for each rule.
func (r *Rules) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s: %d rules from %d machines, %d states; the unseen half dropped %d", r.Kind, len(r.Rules), r.Machines, r.States, r.Dropped)
	for _, note := range r.Notes {
		b.WriteString("\nnote: " + note)
	}
	for _, rule := range r.Rules {
		fmt.Fprintf(&b, "\n%s (%d machines)", rule.Text, rule.Machines)
	}
	return b.String()
}
