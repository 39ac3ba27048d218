// Package findings defines the full [Report] of a rehearsal, so that the savepoint command can print
// every problem.
package findings

import (
	"fmt"
	"strings"
)

// A Report is the result of a rehearsal.
type Report struct {
	Running    bool      // set by the caller if the data is the backup of a server that has yet to close
	NewRules   bool      // the release changes a rule, so the running one must store all states
	Machines   int       // in play that were rehearsed
	Uncompared int       // of those, the ones with moves that had no stored state to compare with
	Skipped    []Problem // machines that are corrupt or have no key
	Warnings   []Problem // they do not fail the rehearsal
	Problems   Problems

	Finished     int // finished machines that were replayed as a sample
	Moves        int // records of Machines and Finished that were replayed
	Unreplayable int // of those machines, the ones with states among Moves that the release cannot read
}

// A Problem is an error that a rehearsal found in one machine, or in an entire kind if ID is empty.
type Problem struct {
	Kind, ID string
	Err      error
}

// WithoutKind describes the problem for a message that has named the kind.
func (p Problem) WithoutKind() string {
	if p.ID == "" {
		return p.Err.Error()
	}
	return fmt.Sprintf("machine %q: %v", p.ID, p.Err)
}

// Problems is a list of problems that serves as an error. Its message gives their number and lists
// the first ten. It wraps those ten.
type Problems []Problem

const listed = 10

func (p Problems) Error() string {
	var b strings.Builder
	switch {
	case len(p) == 1:
		b.WriteString("1 problem:")
	case len(p) <= listed:
		fmt.Fprintf(&b, "%d problems:", len(p))
	default:
		fmt.Fprintf(&b, "%d problems, of which the first %d are:", len(p), listed)
	}
	for _, err := range p.Unwrap() {
		fmt.Fprintf(&b, "\n\t%v", err)
	}
	return b.String()
}

// Unwrap returns the errors of the first ten problems, each prefixed with its kind and ID.
func (p Problems) Unwrap() (errs []error) {
	for _, p := range p[:min(len(p), listed)] {
		if p.ID == "" {
			errs = append(errs, fmt.Errorf("%s: %w", p.Kind, p.Err))
		} else {
			errs = append(errs, fmt.Errorf("%s %q: %w", p.Kind, p.ID, p.Err))
		}
	}
	return errs
}
