package kindnote

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
)

// These are the environment variables for Options.AcceptLostFields and Options.AcceptLossOf. Open
// reads them directly, so that an operator can roll back in an emergency without rebuilding the
// application.
const (
	AcceptVariable      = "SAVEPOINT_ACCEPT_LOST_FIELDS"
	AcceptNamedVariable = "SAVEPOINT_ACCEPT_LOSS_OF"
)

// CommandAdvice says how to proceed if a release lacks what a newer one has stored.
const CommandAdvice = `run "rollback <file.db>" with this binary while the newer release is running`

// RollbackAdvice is CommandAdvice for a field, whose loss a setting can accept too.
// [Acceptance.Advice] continues the sentence.
const RollbackAdvice = CommandAdvice + ", or accept the loss"

// AcceptsLoss reports whether AcceptVariable is set to true.
func AcceptsLoss() (bool, error) {
	text := os.Getenv(AcceptVariable)
	if text == "" {
		return false, nil
	}
	on, err := strconv.ParseBool(text)
	if err != nil {
		return false, fmt.Errorf("savepoint: variable %s is %q: use true or false", AcceptVariable, text)
	}
	return on, nil
}

// An Acceptance holds the losses of stored fields that the operator has accepted in the options or
// the environment of this process. Unlike a [Consent], it is not stored, so it ends when the
// setting is removed, and it never permits a release to lack an event.
type Acceptance struct {
	All   bool     // any field of a kind that Named does not mention
	Named []string // each as "kind:field"
}

// WithEnv returns a with the environment variables added.
func (a Acceptance) WithEnv() (Acceptance, error) {
	all, err := AcceptsLoss()
	if err != nil {
		return a, err
	}
	a.All, a.Named = a.All || all, slices.Clone(a.Named)
	entry := ""
	for part := range strings.SplitSeq(os.Getenv(AcceptNamedVariable), ",") {
		// The name of a kind or of a generic type may contain commas.
		entry += part
		if strings.Contains(entry, ":") && strings.Count(entry, "[") <= strings.Count(entry, "]") {
			a.Named, entry = append(a.Named, strings.TrimSpace(entry)), ""
		} else if entry != "" {
			entry += ","
		}
	}
	entry = strings.Trim(entry, ", ")
	if entry != "" {
		a.Named = append(a.Named, entry)
	}
	for _, entry := range a.Named {
		if !strings.Contains(entry, ":") {
			return a, fmt.Errorf(`savepoint: %s or Options.AcceptLossOf lists %q: write each field with its kind, as in "cards:Silver"`, AcceptNamedVariable, entry)
		}
	}
	return a, nil
}

// Mentions reports whether a.Named has an entry for a kind.
func (a Acceptance) Mentions(kind string) bool {
	return slices.ContainsFunc(a.Named, func(entry string) bool { return strings.HasPrefix(entry, kind+":") })
}

// Blanket reports whether a kind may lose any field.
func (a Acceptance) Blanket(kind string) bool { return a.All && !a.Mentions(kind) }

// Covers reports whether a kind may lose a field.
func (a Acceptance) Covers(kind, field string) bool {
	return a.Blanket(kind) || slices.Contains(a.Named, kind+":"+field)
}

// Advice continues the words "accept the loss" with the setting that covers the given fields of a
// kind, in addition to those that a names. The value is quoted for a shell.
func (a Acceptance) Advice(kind string, fields []string) string {
	entries := slices.Clone(a.Named)
	for _, field := range fields {
		entries = append(entries, kind+":"+field)
	}
	if len(fields) == 0 { // Only the version differs.
		entries = append(entries, kind+":")
	}
	slices.Sort(entries)
	value := strings.ReplaceAll(strings.Join(slices.Compact(entries), ","), "'", `'\''`)
	return fmt.Sprintf(" with %s='%s', and keep that set for every start of this release", AcceptNamedVariable, value)
}
