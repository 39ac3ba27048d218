//go:build unix

package keep_test

import (
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

func init() { savepoint.RegisterType("terrain", new([16]byte)) }

func TestSharing_MappedMemory(t *testing.T) {
	mapped := must(syscall.Mmap(-1, 0, 16, syscall.PROT_READ, syscall.MAP_ANON|syscall.MAP_PRIVATE))
	withDens(t, nil, func(t *testing.T, s *dens) {
		for _, id := range []string{"a", "b"} {
			save(t, s.Store, id, &den{effect: (*[16]byte)(mapped)})
		}
		require.Equal(t, 1, strings.Count(s.logged(), "Kind.External"))
	})
}
