package long

import (
	"flag"
	"os"
	"runtime/debug"
	"testing"
)

// Run runs a package's tests with settings that speed them up. Tests need little memory but produce
// much garbage, so the collector runs less often. They would mostly wait for the disk, so their
// files are kept in memory, unless TMPDIR is set or SAVEPOINT_LONG is at least 0.1; see also
// SkipSyncs. None of this applies to a run with benchmarks, which must measure what an application
// would see.
func Run(m *testing.M) int {
	f, _ := fraction(os.Getenv(Variable)) // The tests report an invalid value.
	return run(m, f < 0.1)
}

// RunOnDisk is like Run, but keeps the files in memory only in a quick run. It is for packages
// whose tests are about the disk.
func RunOnDisk(m *testing.M) int { return run(m, Quick()) }

func run(m *testing.M, useMemory bool) int {
	SkipSyncs()
	if !Benchmarks() {
		debug.SetGCPercent(400)
		if dir := inMemory(); dir != "" && useMemory && os.Getenv("TMPDIR") == "" {
			os.Setenv("TMPDIR", dir)
		}
	}
	return m.Run()
}

// Benchmarks reports whether this run includes benchmarks. It is meant for TestMain.
func Benchmarks() bool {
	if !flag.Parsed() {
		flag.Parse()
	}
	return flag.Lookup("test.bench").Value.String() != ""
}
