// Package findings defines the full [Report] of a rehearsal, so that the savepoint command can print
// every problem.
package findings

import (
	"fmt"
	"strings"

	"github.com/liap-tui/savepoint/internal/text/plural"
)

// A Report is the result of a rehearsal.
type Report struct {
	Running    bool      // set by the caller if the data is the backup of a server that has yet to close
	NewRules   bool      // the release changes a rule, so the running one must store all states
	Machines   int       // in play that were rehearsed
	ByKind     []Count   // the same for each kind that has some
	Uncompared int       // of those, the ones with moves that had no stored state to compare with
	Skipped    []Problem // machines that are corrupt or have no key
	Warnings   []Problem // they do not fail the rehearsal
	Problems   Problems

	Finished     int // finished machines that were replayed as a sample
	Moves        int // records of Machines and Finished that were replayed
	Unreplayable int // of those machines, the ones with states among Moves that the release cannot read
}

// A Count is a number of machines of one kind.
type Count struct {
	Kind     string
	Machines int
}

// A Problem is an error that a rehearsal found in one machine, or in an entire kind if ID is empty.
type Problem struct {
	Kind, ID string
	Err      error
	Repeats  bool // an earlier problem of the kind states its remedy
}

// subject names the kind, and the machine if there is one.
func (p Problem) subject() string {
	if p.ID == "" {
		return p.Kind
	}
	return fmt.Sprintf("%s %q", p.Kind, p.ID)
}

// WithoutKind describes the problem for a message that has named the kind.
func (p Problem) WithoutKind() string {
	if p.ID == "" {
		return p.Err.Error()
	}
	return fmt.Sprintf("machine %q: %v", p.ID, p.Err)
}

// Problems is a list of problems that serves as an error. Its message gives their number, describes
// up to ten, and only names the machines that repeat one of those. It wraps the first ten problems.
type Problems []Problem

const listed = 10

func (p Problems) Error() string {
	var described, named []string
	for _, p := range p {
		if p.Repeats {
			named = append(named, p.subject())
		} else {
			described = append(described, fmt.Sprintf("%s: %v", p.subject(), p.Err))
		}
	}
	text := plural.Count(len(p), "problem") + ":\n\t" + firstOf(described, "\n\t", "\n\t")
	if len(named) > 0 {
		verb := "the same remedy applies"
		if len(described) > 1 {
			verb = "the same remedies apply"
		}
		text += "\n\t" + verb + " to " + firstOf(named, ", ", " ")
	}
	return text
}

// firstOf joins the first ten items with sep. The number of the others follows after last.
func firstOf(items []string, sep, last string) string {
	if len(items) <= listed {
		return strings.Join(items, sep)
	}
	return fmt.Sprintf("%s%sand %d more", strings.Join(items[:listed], sep), last, len(items)-listed)
}

// Unwrap returns the errors of the first ten problems, each prefixed with its kind and ID.
func (p Problems) Unwrap() (errs []error) {
	for _, p := range p[:min(len(p), listed)] {
		errs = append(errs, fmt.Errorf("%s: %w", p.subject(), p.Err))
	}
	return errs
}
