package room_test

import (
	"testing"

	"github.com/liap-tui/savepoint/internal/test/long"
)

func TestMain(m *testing.M) {
	long.SkipSyncs()
	m.Run()
}
