package long

import (
	"flag"
	"os"
	"runtime/debug"
	"testing"
)

// Run runs the tests of a package. They need little memory and make much garbage, so the collector runs less often. Quick ones would wait for the disk
// most of the time, so their files are in memory, unless TMPDIR is set. A run with benchmarks gets neither: they measure what a program meets.
func Run(m *testing.M) int {
	if !Benchmarks() {
		debug.SetGCPercent(400)
		if dir := inMemory(); dir != "" && Quick() && os.Getenv("TMPDIR") == "" {
			os.Setenv("TMPDIR", dir)
		}
	}
	return m.Run()
}

// Benchmarks reports whether this run has benchmarks. It is for TestMain.
func Benchmarks() bool {
	if !flag.Parsed() {
		flag.Parse()
	}
	return flag.Lookup("test.bench").Value.String() != ""
}
