package offsite_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/backup"
)

// onProbeWrites makes fn the outcome of each write of the probe object. Its argument is the number
// of the write, from 1.
func (s *server) onProbeWrites(fn func(n int) error) {
	n := 0
	s.link.fail(func(_ context.Context, method, name string) error {
		if method != "PUT" || !strings.HasPrefix(name, "probe") {
			return nil
		}
		n++
		return fn(n)
	})
}

func TestProbe_TrueConditionIsRejected(t *testing.T) {
	for name, accepted := range map[string]int{"create": 0, "change": 1} {
		t.Run(name, func(t *testing.T) {
			inStudio(t, func(t *testing.T, s *studio) {
				a := s.server()
				a.onProbeWrites(func(n int) error {
					if n <= accepted || n > accepted+2 { // The last write has no condition.
						return nil
					}
					return backup.ErrChanged
				})
				err := a.open()
				assert.ErrorIs(t, err, errors.ErrUnsupported)
				assert.ErrorContains(t, err, "whose condition holds")
				assert.ErrorContains(t, err, "BACKUP_LEASE_SECONDS=off")
				assert.ErrorContains(t, err, "second server")
				assert.Empty(t, a.files())
				assert.Empty(t, s.objects.names("lease"))
			})
		})
	}
}

func TestProbe_OtherServersInterfere(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server()
		a.onProbeWrites(func(n int) error {
			if n <= 5 {
				s.objects.change(func(objects map[string][]byte) { objects["probe-swap"] = fmt.Append(nil, n) })
			}
			return nil
		})
		assert.Equal(t, "held", a.start().lease())
	})
}

func TestProbe_AnswersAreLost(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server()
		a.onProbeWrites(func(n int) error {
			if n%2 == 1 {
				return errAnswerLost
			}
			return nil
		})
		assert.Equal(t, "held", a.start().lease())
	})
}

// Turning the lease off is not advised if it would not help.
func TestProbe_PlainWritesFailToo(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server()
		a.onProbeWrites(func(n int) error {
			if n == 1 {
				return errors.ErrUnsupported
			}
			return fs.ErrInvalid
		})
		err := a.open()
		assert.ErrorIs(t, err, fs.ErrInvalid)
		assert.NotContains(t, fmt.Sprint(err), "BACKUP_LEASE_SECONDS")
	})
}
