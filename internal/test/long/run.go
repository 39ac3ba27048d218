package long

import (
	"flag"
	"os"
	"runtime/debug"
	"testing"
)

// Run runs a package's tests with settings that speed them up. Tests need little memory but produce
// much garbage, so the collector runs less often. Quick runs would mostly wait for the disk, so
// their files are kept in memory unless TMPDIR is set; see also SkipSyncs. None of this applies to
// a run with benchmarks, which must measure what an application would see.
func Run(m *testing.M) int {
	SkipSyncs()
	if !Benchmarks() {
		debug.SetGCPercent(400)
		if dir := inMemory(); dir != "" && Quick() && os.Getenv("TMPDIR") == "" {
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
