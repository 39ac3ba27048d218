package kindnote

import (
	"fmt"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
)

// AcceptVariable is the environment variable for Options.AcceptLossOf. Open reads it directly, so
// that an operator can roll back in an emergency without rebuilding the application.
const AcceptVariable = "SAVEPOINT_ACCEPT_LOSS_OF"

// blanketVariable would accept losses that nobody has seen. It is refused instead of ignored, so
// that no operator counts on it for a rollback.
const blanketVariable = "SAVEPOINT_ACCEPT_LOST_FIELDS"

// CommandAdvice says how to proceed if a release lacks what a newer one has stored.
const CommandAdvice = `run "rollback <file.db>" with this binary while the newer release is running`

// RollbackAdvice is CommandAdvice for a field or a phase, whose loss a setting can accept too.
// [Acceptance.Advice] continues the sentence.
const RollbackAdvice = CommandAdvice + ", or accept the loss"

// An Acceptance lists the stored fields and phases whose loss the operator has accepted in the
// options or the environment of this process, each as "kind:name". Unlike a [Consent], it is not
// stored, so it ends when the setting is removed, and it never permits a release to lack an event.
type Acceptance []string

// PhaseName returns the name of a phase in an [Acceptance]. The phase is escaped, because it may
// contain commas, brackets and spaces.
func PhaseName(phase string) string { return "phase=" + url.PathEscape(phase) }

// WithEnv returns a with the entries of AcceptVariable added.
func (a Acceptance) WithEnv() (Acceptance, error) {
	if on, _ := strconv.ParseBool(os.Getenv(blanketVariable)); on {
		return a, fmt.Errorf("savepoint: variable %s is not supported: unset it; if Register then refuses a kind, its error gives the value for %s",
			blanketVariable, AcceptVariable)
	}
	a = slices.Clone(a)
	entry := ""
	for part := range strings.SplitSeq(os.Getenv(AcceptVariable), ",") {
		// The name of a kind or of a generic type may contain commas.
		entry += part
		if strings.Contains(entry, ":") && strings.Count(entry, "[") <= strings.Count(entry, "]") {
			a, entry = append(a, strings.TrimSpace(entry)), ""
		} else if entry != "" {
			entry += ","
		}
	}
	entry = strings.Trim(entry, ", ")
	if entry != "" {
		a = append(a, entry)
	}
	for _, entry := range a {
		if !strings.Contains(entry, ":") {
			return a, fmt.Errorf(`savepoint: %s or Options.AcceptLossOf lists %q: write each field with its kind, as in "cards:Silver"`, AcceptVariable, entry)
		}
	}
	return a, nil
}

// Mentions reports whether a has an entry for a kind.
func (a Acceptance) Mentions(kind string) bool {
	return slices.ContainsFunc(a, func(entry string) bool { return strings.HasPrefix(entry, kind+":") })
}

// Covers reports whether a kind may lack the field or phase with the given name.
func (a Acceptance) Covers(kind, name string) bool { return slices.Contains(a, kind+":"+name) }

// Advice continues the words "accept the loss" with the setting that covers the named fields and
// phases of a kind, in addition to those in a. The value is quoted for a shell.
func (a Acceptance) Advice(kind string, names ...string) string {
	entries := slices.Clone(a)
	for _, name := range names {
		entries = append(entries, kind+":"+name)
	}
	if len(names) == 0 { // Only the version differs.
		entries = append(entries, kind+":")
	}
	slices.Sort(entries)
	value := strings.ReplaceAll(strings.Join(slices.Compact(entries), ","), "'", `'\''`)
	return fmt.Sprintf(" with %s='%s', and keep that set for every start of this release", AcceptVariable, value)
}
