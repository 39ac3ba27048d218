package migration

import (
	"sync/atomic"

	"github.com/liap-tui/savepoint/internal/core"
)

// This file holds what a process has to remember about its own start, for the sake of rollbacks.

// processStart is attached to a database. It is set before any kind is registered.
type processStart struct {
	leaveRollbacks bool
	resumed        bool
}

// LeaveRollbacks keeps Register from canceling a rollback, because this process is only a tool.
func LeaveRollbacks(db *core.DB) { core.Attached[processStart](db).leaveRollbacks = true }

func leavesRollbacks(db *core.DB) bool { return core.Attached[processStart](db).leaveRollbacks }

// SuccessorFailed declares that this process has opened the database again after a failed handover.
func SuccessorFailed(db *core.DB) { core.Attached[processStart](db).resumed = true }

// Resumed reports whether SuccessorFailed was called.
func Resumed(db *core.DB) bool { return core.Attached[processStart](db).resumed }

// kindStart is attached to a kind.
type kindStart struct {
	priorRollbackTime int64 // the kind's RollbackTime before this process started
	suspended         atomic.Pointer[suspendedRollback]
}

// RememberRollbackTime keeps the RollbackTime that Register has found in the database, so that a
// tool can put it back.
func RememberRollbackTime(k *core.Kind, stored int64) {
	core.Attached[kindStart](k).priorRollbackTime = stored
}

// A suspendedRollback is a Restore that Register has canceled. Close repeats it unless the process
// has written to the kind, because the older release must still start after a tool has run.
type suspendedRollback struct {
	opt Options
	pos uint64 // the database's last position after that
}
