// Package enginetest is the conformance suite that every engine must pass. It tests the contracts
// in package engine, and compares random sequences of operations with a model.
//
// An engine's own test calls Run:
//
//	func TestConformance(t *testing.T) {
//		enginetest.Run(t, enginetest.Config{Open: open, Reopen: reopen})
//	}
//
// Three environment variables control the random sequences. ENGINETEST_SEED replays the sequence
// for a seed, which every run logs. ENGINETEST_OPS sets the number of operations. If it is not set,
// a sequence has 1,500 operations, or 200,000 with SAVEPOINT_LONG=1.
package enginetest

import (
	"slices"
	"strings"
	"testing"

	"github.com/liap-tui/savepoint/engine"
)

// Config describes the engine under test.
type Config struct {
	// Open returns a new, empty engine. The suite closes it.
	Open func(t *testing.T) engine.Engine
	// Reopen closes e, or stops it as a crash would, and returns an engine with the data that e
	// stored. No other call runs concurrently. Leave it nil if the engine is not durable; the
	// reopening tests are then skipped.
	Reopen func(t *testing.T, e engine.Engine) engine.Engine
	// Second returns another engine for the same database as e, as a second process would open it.
	// If e is an engine.Owner, the new engine takes over the database. The suite closes it. Leave
	// it nil if a database supports only one engine at a time.
	Second func(t *testing.T, e engine.Engine) engine.Engine
	// Cut makes e lose the next response from its database, at random either before or after the
	// database has executed the request. Leave it nil if there is no network between them.
	Cut func(t *testing.T, e engine.Engine)
	// Event returns the event with its Terms encoded in its Bytes, for an engine that reads terms
	// from Bytes. If it is nil, events are used unchanged.
	Event func(engine.Event) engine.Event
	// Head returns a head that encodes a phase and whether the machine is deleted, for an engine
	// that reads these from Write.Head. Leave it nil if the engine reads Write.Phase and
	// Write.Deleted.
	Head func(phase string, deleted bool) []byte
	// Only restricts the suite to the tests whose names start with one of these prefixes. It is
	// meant for a variant of an engine that already passes the entire suite. Nil means all tests.
	Only []string
}

// Run runs the suite as subtests of t.
func Run(t *testing.T, c Config) {
	for _, test := range []struct {
		name string
		run  func(*subject)
	}{
		{"Commit_Group", testGroup},
		{"Commit_OneMachineManyTimes", testChain},
		{"Commit_PoisonedStepFailsAlone", testPoison},
		{"Commit_Conflict", testConflict},
		{"Commit_Was", testWas},
		{"Commit_BrokenRules", testBrokenRules},
		{"Commit_StepWholeOrNot", testAtomicStep},
		{"Commit_MachineTwiceInStep", testTwice},
		{"Commit_SkippedSeqs", testSkipped},
		{"Commit_SameSeq", testSameSeq},
		{"Commit_KeepsNoSlice", testInputs},
		{"Commit_TooLarge", testTooLarge},
		{"Commit_Limits", testLimits},
		{"Commit_MaxSeq", testMaxSeq},
		{"Commit_Trim", testTrim},
		{"Commit_Restore", testRestore},
		{"Commit_Purge", testPurge},
		{"Commit_Numbers", testNumbers},
		{"Commit_Positions", testPositions},
		{"Commit_Empty", testEmpty},
		{"Commit_Big", testBig},
		{"Commit_ManyEvents", testManyEvents},
		{"Load_Nothing", testNothing},
		{"Load_Range", testRange},
		{"Load_Snapshots", testSnapshots},
		{"Load_NewestRaisesAfter", testNewest},
		{"Load_Stop", testLoadStop},
		{"Load_Limit", testLoadLimit},
		{"Load_Head", testHead},
		{"LoadMany", testLoadMany},
		{"LoadMany_Stop", testLoadManyStop},
		{"Scan_Order", testScan},
		{"Scan_ManyMachines", testScanMany},
		{"Scan_Stop", testScanStop},
		{"Heads", testHeads},
		{"Heads_Stop", testHeadsStop},
		{"Changes", testChanges},
		{"Feed_Order", testFeed},
		{"Feed_Stop", testFeedStop},
		{"Feed_Trimmed", testFeedTrimmed},
		{"Feed_Limit", testFeedLimit},
		{"Feed_History", testFeedHistory},
		{"Feed_WhileWriting", testFeedWhileWriting},
		{"Query", testQuery},
		{"Query_Limit", testQueryLimit},
		{"Query_Restored", testQueryRestored},
		{"Keys_DoNotMix", testKeys},
		{"Keys_Long", testLongKey},
		{"Notes", testNotes},
		{"Notes_Swap", testSwapNote},
		{"Contents", testContents},
		{"Counts", testCounts},
		{"Size", testSize},
		{"Buckets", testBuckets},
		{"Context", testContext},
		{"Close", testClose},
		{"Close_WhileReading", testCloseWhileReading},
		{"Reopen", testReopen},
		{"Concurrent", testConcurrent},
		{"Second", testSecond},
		{"Second_AtOnce", testSecondConcurrent},
		{"Second_SwapNote", testSecondSwap},
		{"Second_Listen", testListen},
		{"Second_TakesOver", testOwner},
		{"Cut", testCut},
		{"History", testHistory},
	} {
		if c.Only == nil || slices.ContainsFunc(c.Only, func(word string) bool { return strings.HasPrefix(test.name, word) }) {
			t.Run(test.name, func(t *testing.T) { test.run(start(t, c)) })
		}
	}
}
