package cli

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

// TestColumns checks that control characters in a player's name are not printed.
func TestColumns(t *testing.T) {
	var b strings.Builder
	c := newCall(&program{}, nil, &b, nil)
	table := columns{c: c, right: "r", cut: 20}
	table.row("heading that is longer")
	table.row("1", "\x1b[2Jann", "a long text that ends")
	table.row("10", "bob", "")
	table.flush()
	c.out.Flush()
	assert.Equal(t, "heading that is l...\n 1  ?[2Jann  a lo...\n10  bob\n", b.String())
}
