package report

import "time"

// Rebuild describes what Store.Rebuild found and did.
type Rebuild struct {
	Kind, ID string
	DryRun   bool
	From     uint64 // seq of the log's first snapshot, where the replay started; records up to it are not corrected
	Head     uint64 // seq of the latest record before the rebuild
	Replayed int    // records replayed
	// Differences lists the first 10 differences between the latest state and the result of the
	// replay, such as `Gold: 50 != 150`. It is empty if the states are equal.
	Differences []string
	// Uncorrected lists the rollbacks, and the repairs by the command set, that could not be repeated
	// in the corrected state, each with its record and the reason. The state keeps any mistakes from
	// before them.
	// It also lists the repairs that may undo an earlier one, and so override a corrected value.
	Uncorrected []string
	Rebuilt     uint64        // seq of the record that stores the new state; 0 if none
	Snapshots   int           // snapshots removed
	Took        time.Duration // how long the replay took, excluding the time to store its result
}
