package term

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

// TestColumns checks that control characters in a player's name are not printed.
func TestColumns(t *testing.T) {
	var b strings.Builder
	table := Table{Out: &b, Align: "r", Cut: 20}
	table.Row("heading that is longer")
	table.Row("1", "\x1b[2Jann", "a long text that ends")
	table.Row("10", "bob", "")
	table.Flush()
	assert.Equal(t, "heading that is l...\n 1  ?[2Jann  a lo...\n10  bob\n", b.String())
}
