package write_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

func TestSnapshot_ReasonAndTagsHaveALimit(t *testing.T) {
	s := dbtest.OpenKind(t, savepoint.Memory, savepoint.Options{}, tally.Plain())
	tally.Add(t, s, "a", 1)
	most := strings.Repeat("x", 64<<10)
	for _, opts := range [][]savepoint.WriteOption{
		{savepoint.Because(most + "x")}, {savepoint.Tag(most + "x")}, {savepoint.Because(most), savepoint.Tag("x")},
	} {
		_, err := s.Snapshot(t.Context(), "a", opts...)
		dbtest.AssertError(t, err, savepoint.ErrTooLarge, "65537 bytes", "limit of 65536")
	}
	info, err := s.Snapshot(t.Context(), "a", savepoint.Because(most))
	assert.NoError(t, err)
	assert.Len(t, info.Reason, len(most))
}
