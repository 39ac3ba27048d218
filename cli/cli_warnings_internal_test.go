package cli

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestWarnings_Attributes(t *testing.T) {
	var stderr strings.Builder
	w := &warnings{c: &call{program: &program{name: "savepoint"}, stderr: &stderr}}
	log := slog.New(w)
	ofKind := log.With("kind", "table")
	ofKind.With("machines", 4).Warn("first", "unchanged", 0)
	ofKind.Warn("second", "field", "", "id", "g")
	log.Warn("third")
	w.muted.Store(true)
	ofKind.Warn("muted")
	assert.Equal(t, "savepoint: first (kind table, machines 4, unchanged 0)\nsavepoint: second (kind table, id g)\nsavepoint: third\n", stderr.String())
}
