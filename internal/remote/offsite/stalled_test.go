package offsite_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/report"
)

// Even an idle server fails, and its health names the store's error and not the network.
func TestHealth_LeaseCannotBeChanged(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server()
		a.opt.Health.DiskFree = -1
		a.start().play("g", 1).stop()
		a.link.fail(down)
		a.start().link.fail(func(_ context.Context, method, name string) error {
			if method == "PUT" && name == "lease" {
				return errors.New("the object is under legal hold")
			}
			return nil
		})
		time.Sleep(7 * time.Minute)
		h := a.db.Health()
		assert.Equal(t, report.Failing, h.Status)
		assert.Contains(t, h.Reasons[0].Text, "legal hold")
		assert.NotContains(t, h.String(), "network")
		a.link.fail(nil)
		time.Sleep(time.Minute)
		assert.Equal(t, report.Good, a.db.Health().Status)
	})
}
