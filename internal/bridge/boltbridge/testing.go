package boltbridge

// The settings in this file are variables because they apply to every file that a test process
// opens, and because the public type bolt.Options cannot carry them.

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

// ReplayCheckpoints makes each checkpoint also replay and check every step, and stop all writing if
// that gives a different result. Set it before any file is opened.
var ReplayCheckpoints bool
