//go:build unix

package drill

import (
	"flag"
	"os"
	"testing"

	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/test/long"
	_ "github.com/liap-tui/savepoint/s3"
)

// roleVariable turns the test binary into the game server or the savepoint command.
const roleVariable = "DRILL_ROLE"

func TestMain(m *testing.M) {
	switch os.Getenv(roleVariable) {
	case "server":
		serve(os.Args[1], os.Args[2])
	case "command":
		cli.Main()
	default:
		_ = flag.Set("test.parallel", "4") // The drills mostly wait. The command line overrides this.
		os.Exit(long.Run(m))
	}
}
