package offsite_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/backup"
)

// A purge takes no position, so positions alone would let the old file bring the game back.
func TestStale_SuccessorOnlyPurged(t *testing.T) {
	for name, c := range map[string]struct{ unstored, restarts int }{
		"equal positions":     {},
		"old file is longer":  {unstored: 2},
		"successor restarted": {unstored: 2, restarts: 2},
	} {
		t.Run(name, func(t *testing.T) {
			inStudio(t, func(t *testing.T, s *studio) {
				a := s.server().start().play("g", 1).play("purged", 1)
				a.stop()
				a.link.fail(down)
				a.start().play("g", c.unstored).crash()
				b := s.server().start()
				require.NoError(t, b.games.Purge(t.Context(), "purged"))
				b.stop()
				for range c.restarts {
					b.start().stop()
				}
				for range 2 {
					assert.ErrorIs(t, a.open(), backup.ErrStale)
				}
				assert.Equal(t, 2, b.start().play("g", 1).seq("g"))
			})
		})
	}
}
