package plural_test

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/internal/text/plural"
)

func TestCount_Nouns(t *testing.T) {
	assert.Equal(t, "0 machines", plural.Count(0, "machine"))
	assert.Equal(t, "1 machine", plural.Count(1, "machine"))
	assert.Equal(t, "1001 keys", plural.Count(uint64(1001), "key"))
	assert.Equal(t, "1 entry", plural.Count(1, "entry"))
	assert.Equal(t, "2 entries", plural.Count(2, "entry"))
}

func TestPick_Verbs(t *testing.T) {
	for n, want := range []string{"are", "is", "are"} {
		assert.Equal(t, want, plural.Pick(n, "is", "are"))
	}
}
