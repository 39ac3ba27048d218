package bench_test

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"testing"

	"github.com/liap-tui/savepoint/bench/internal/host"
)

func TestMain(m *testing.M) {
	flag.Parse()
	if flag.Lookup("test.bench").Value.String() != "" {
		fmt.Println("docs/BENCHMARKS.md explains the rows, and has the targets of the reference load.")
		describeDisk()
	}
	m.Run()
}

// describeDisk prints where B.TempDir puts the files, above the lines that describe the processor.
func describeDisk() {
	variable := "TMPDIR"
	if os.Getenv("GOTMPDIR") != "" {
		variable = "GOTMPDIR"
	}
	dir := cmp.Or(os.Getenv("GOTMPDIR"), os.TempDir())
	fsType, inMemory := host.Device(dir)
	fmt.Printf("dir: %s (file system: %s)\n", dir, fsType)
	if inMemory {
		fmt.Printf("Warning: %s is in memory, where a sync costs nothing, so writes look too fast. Set %s to a directory on a disk.\n", dir, variable)
	}
}
