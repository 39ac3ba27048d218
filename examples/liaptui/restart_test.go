package main

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint"
)

func TestKillCommand(t *testing.T) {
	assert.Equal(t, "kill -9 42", killCommand("linux", 42))
	assert.Equal(t, "kill -9 42", killCommand("darwin", 42))
	assert.Equal(t, "taskkill /F /PID 42", killCommand("windows", 42))
}

func TestPrintRestart(t *testing.T) {
	printed := func(c config) string {
		var out strings.Builder
		printRestart(&out, &c)
		return out.String()
	}
	fixed := printed(config{db: "a.db", http: "localhost:8080"})
	assert.Contains(t, fixed, fmt.Sprintf(" %d\n", os.Getpid()))
	assert.Contains(t, fixed, "the same command here again:")
	assert.Contains(t, printed(config{db: "a.db", http: "localhost:41234", anyPort: true}), "but with -http localhost:41234:")
	assert.Empty(t, printed(config{db: savepoint.Memory, http: "localhost:8080"}))
}
