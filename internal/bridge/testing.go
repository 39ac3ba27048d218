package bridge

import "context"

// Testing holds the operations that only this module's tests and package savepointtest use.
type Testing interface {
	// VerifyAll runs the first pass of the background verification immediately and without pauses.
	VerifyAll(ctx context.Context) error
	// EvictAll evicts all machines that are not in use from the cache. Unlike a normal eviction, it
	// does not keep the digests of those machines.
	EvictAll()
	// ScrubOnce scrubs the entire file once, without pauses.
	ScrubOnce()
	// CheckNormalized makes a registered kind check Kind.Normalized after every event.
	CheckNormalized(kind string)
	// SetLargeKind sets the number of machines from which a kind counts as large, so that a test
	// can reach the code for large kinds with few machines. Call it before Register.
	SetLargeKind(machines int64)
	// FixSeed makes the random seeds of new records deterministic, by deriving them from *seed. If
	// seed is nil, they are random again.
	FixSeed(seed *uint64)
	// AwaitBackupAtClose makes Shutdown wait for the continuous backup until its context is done,
	// instead of for 5 seconds. It is for tests that cannot use the fake clock.
	AwaitBackupAtClose()
}

// DeferChecks makes Open postpone its checks of a file until the data is first used, so that crash
// tests reach those deferred checks. Open normally postpones the checks only for some files. With
// DeferChecks, it assumes all of the following:
//   - the file is large;
//   - the file is the original, not a copy;
//   - nothing has changed the file since its last writer closed it or was killed.
//
// Set DeferChecks before any file is opened.
var DeferChecks bool

// IsLarge lets tests make Open treat a small file as large, and so skip checking all of its pages.
// If IsLarge is not nil, Open calls it with the file's path. Set it before any file is opened.
var IsLarge func(path string) bool

// RelaxAdmin raises the time limits of the admin socket to an hour, so that a suspended test does
// not exceed them. Package admin sets it. Call it before any socket is used.
var RelaxAdmin func()
