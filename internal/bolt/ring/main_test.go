package ring

import (
	"os"
	"testing"

	"github.com/liap-tui/savepoint/internal/test/long"
)

func TestMain(m *testing.M) { os.Exit(long.Run(m)) }
