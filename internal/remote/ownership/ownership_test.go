package ownership

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestClaim_MoveTo(t *testing.T) {
	for name, test := range map[string]struct {
		now           Place
		taken, copied bool
	}{
		"restored in its place":             {now: Place{"host", "/a.db", 2, 2}},
		"renamed":                           {now: Place{"host", "/b.db", 1, 1}},
		"the same volume in a new pod":      {now: Place{"other", "/a.db", 1, 1}, taken: true},
		"renamed, and its old name is used": {now: Place{"host", "/b.db", 1, 1}, taken: true, copied: true},
		"copied to another path":            {now: Place{"host", "/b.db", 2, 2}, copied: true},
		"copied to another host":            {now: Place{"other", "/a.db", 2, 2}, copied: true},
		"cloned to another host and path":   {now: Place{"other", "/b.db", 1, 1}, copied: true},
	} {
		t.Run(name, func(t *testing.T) {
			tag := [4]byte{1}
			c := Claim{Tag: tag, Place: original}
			taken := func(string) bool { return test.taken }
			c.MoveTo(test.now, taken)
			want := Claim{Tag: tag, Place: test.now}
			if test.copied {
				assert.NotEqual(t, tag, c.Tag)
				want = Claim{Tag: c.Tag, Place: test.now, Older: [][4]byte{tag}, Other: "/a.db on host"}
			}
			assert.Equal(t, want, c)
			c.MoveTo(test.now, taken)
			assert.Equal(t, want, c, "the next Open changes nothing")
		})
	}
}

func TestClaim_MoveTo_WithoutBirthTime(t *testing.T) {
	c := Claim{Tag: [4]byte{1}, Place: Place{"host", "/a.db", 1, 0}}
	c.MoveTo(Place{"host", "/b.db", 1, 0}, func(string) bool { return false })
	assert.Len(t, c.Older, 1, "a number alone does not identify a file")
}
