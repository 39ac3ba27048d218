package removal_test

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint"
)

func TestLimits_ErrorsSayHowToTurnThemOff(t *testing.T) {
	for _, name := range []string{"PURGE_AFTER_DAYS", "EVENT_RETENTION_DAYS", "COMPLETED_GAME_RETENTION_HOURS", "MAX_EVENTS_PER_STATE"} {
		for _, value := range []string{"0", "off"} {
			t.Setenv(name, value)
			_, err := savepoint.FromEnv(nil)
			assert.ErrorContains(t, err, "to turn it off, remove the setting", name)
		}
		t.Setenv(name, "")
	}
}
