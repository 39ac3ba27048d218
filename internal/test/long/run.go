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
		if Quick() {
			KeepInMemory()
		}
	}
	return m.Run()
}

// KeepInMemory keeps a package's files in memory as Run does in a quick run, but under "make slow"
// too. It is for the TestMain of a package whose slow tests sync often and are not about the disk.
// It has no effect if SAVEPOINT_LONG is at least 0.1, or in a run with benchmarks.
func KeepInMemory() {
	f, _ := fraction(os.Getenv(Variable)) // The tests report an invalid value.
	if dir := inMemory(); dir != "" && f < 0.1 && !Benchmarks() && os.Getenv("TMPDIR") == "" {
		os.Setenv("TMPDIR", dir)
	}
}

// Benchmarks reports whether this run includes benchmarks. It is meant for TestMain.
func Benchmarks() bool {
	if !flag.Parsed() {
		flag.Parse()
	}
	return flag.Lookup("test.bench").Value.String() != ""
}
