package invariant_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/invariant"
)

// withQuirks learns from n machines. Machine i sets the flag that quirk returns, if it is below 40.
func withQuirks(t *testing.T, n int, quirk func(i int) int) *invariant.Rules {
	db, docs := open(t, document.Kind("doc"))
	for i := range n {
		fields := `"n":1`
		for flag := range 40 {
			fields += fmt.Sprintf(`,"flag%d":%t`, flag, flag == quirk(i))
		}
		save(t, docs, fmt.Sprint(i), fields)
	}
	return learn(t, db, "doc")
}

func TestLearn_Warning(t *testing.T) {
	none := func(int) int { return -1 }
	few := withQuirks(t, 10, none)
	assert.Equal(t, "10 machines are too few: testing the rules on 5 cannot show which hold by chance. Expect false alarms, or learn from about 400 machines", few.Warning)
	assert.Contains(t, few.String(), "\nwarning: "+few.Warning+"\n")
	assert.NotEmpty(t, withQuirks(t, 100, none).Warning)
	assert.Empty(t, withQuirks(t, 200, none).Warning)

	// Each of 40 machines does something unique, and so breaks a rule that the others suggest.
	varied := withQuirks(t, 200, func(i int) int { return i })
	assert.Equal(t, fmt.Sprintf("200 machines are too few: %d of the 100 tested would have broken rules learned from the others. "+
		"Expect false alarms, or learn from about %d machines", varied.Dropped, 200*(varied.Dropped+2)), varied.Warning)

	// If two machines share each quirk, no rule depends on omitting either of them.
	paired := withQuirks(t, 200, func(i int) int { return i / 2 })
	assert.Positive(t, paired.Dropped)
	assert.Empty(t, paired.Warning)
}
