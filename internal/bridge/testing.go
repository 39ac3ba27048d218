package bridge

import "context"

// Testing is for the tests and for package savepointtest.
type Testing interface {
	// VerifyAll runs the first pass of the background verification immediately and without pauses.
	VerifyAll(ctx context.Context) error
	// EvictAll evicts all machines that are not in use from the cache, and keeps no digests of
	// them.
	EvictAll()
	// ScrubOnce scrubs the entire file once, without pauses.
	ScrubOnce()
	// CheckNormalized makes a registered kind check Kind.Normalized after every event.
	CheckNormalized(kind string)
	// SetLargeKind sets the number of machines at which a kind is treated as large. Call it before
	// Register.
	SetLargeKind(machines int64)
	// FixSeed derives the seeds of new records from seed. Nil makes them random again.
	FixSeed(seed *uint64)
}

// Variables returns the environment variables that set options. Each entry holds the variable, its
// key in a settings file, and the option. The root package sets it.
var Variables func() [][3]string

// DeferChecks makes Open treat every file like a large original whose process was killed or closed
// it, so that crash tests reach the checks on first use. Set it before any file is opened.
var DeferChecks bool

// IsLarge, if set, reports whether Open treats the file at a path as large. Set it before any file
// is opened.
var IsLarge func(path string) bool
