//go:build unix

package keep_test

import (
	"runtime"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

func init() { savepoint.RegisterType("terrain", new([16]byte)) }

func TestSharing_MappedMemory(t *testing.T) {
	mapped := must(syscall.Mmap(-1, 0, 16, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE))
	withDens(t, nil, func(t *testing.T, s *dens) {
		a, b := &den{effect: (*[16]byte)(mapped)}, &den{effect: (*[16]byte)(mapped)}
		save(t, s.Store, "a", a)
		save(t, s.Store, "b", b)
		mapped[0]++
		_, err := s.Save(t.Context(), "a", a)
		require.ErrorIs(t, err, savepoint.ErrBadEvent)
		runtime.KeepAlive(b)
	})
}
