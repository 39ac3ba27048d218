package cli

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestSingular_CountsOfOne(t *testing.T) {
	for message, want := range map[string]string{
		"1 rules from 1 machines, 2 states": "1 rule from 1 machine, 2 states",
		"a rule (1 machines)":               "a rule (1 machine)",
		"1 intact records rolled back":      "1 intact record rolled back",
		"1 machines still have a version":   "1 machine still has a version",
		"the keys of 1 machines are lost":   "the keys of 1 machine are lost",
		`"a \" 1 keys" has 1 entries`:       `"a \" 1 keys" has 1 entry`,
	} {
		assert.Equal(t, want, singular(message))
	}
	for _, message := range []string{
		"", "0 machines", "1 machine", "11 machines", "1,001 records", "0.1 bytes",
		"game-1 changes", "record 1 changes the phase", `cards "1 machines"`,
	} {
		assert.Equal(t, message, singular(message))
	}
}
