// Package testhook gives the tests and package savepointtest access to operations that applications
// must not use. The root package sets the functions.
package testhook

import "context"

// The functions take a *savepoint.DB.
var (
	// VerifyAll runs the first pass of the background verification immediately and without pauses.
	VerifyAll func(ctx context.Context, db any) error
	// EvictAll evicts all machines that are not in use from the cache, and keeps no digests of
	// them.
	EvictAll func(db any)
	// ScrubOnce scrubs the entire file once, without pauses.
	ScrubOnce func(db any)
	// CheckNormalized makes a registered kind check Kind.Normalized after every event.
	CheckNormalized func(db any, kind string)
	// SetLargeKind sets the number of machines at which a kind is treated as large. Call it before
	// Register.
	SetLargeKind func(db any, machines int64)
	// FixSeed derives the seeds of new records from seed. Nil makes them random again.
	FixSeed func(db any, seed *uint64)
)

// Variables returns the environment variables that set options. Each entry holds the variable, its
// key in a settings file, and the option.
var Variables func() [][3]string

// DeferChecks makes Open treat every file like a large original whose process was killed or closed
// it, so that crash tests reach the checks on first use. Set it before any file is opened.
var DeferChecks bool

// IsLarge, if set, reports whether Open treats the file at a path as large. Set it before any file
// is opened.
var IsLarge func(path string) bool
