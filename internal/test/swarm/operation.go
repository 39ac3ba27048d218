package swarm

import (
	"math/rand/v2"
	"slices"
)

// An op is one operation of a plan. All of its random choices come from Seed, so that other
// operations can be removed without changing it.
type op struct {
	What string
	Game name
	Seed uint64
}

// An operation is a type of op.
type operation struct {
	name    string
	feature string // without which it does not occur; empty if it always does
	weight  int
	inChild bool // it may run in a process that is killed: it announces all its changes with intend
	run     func(*world, name)
}

var operations []operation

// The table is set in init because some operations refer to it.
func init() {
	operations = []operation{
		{"append", "", 30, true, (*world).opAppend},
		{"update", "", 10, true, (*world).opUpdate},
		{"look", "", 4, true, (*world).opLook},
		{"check", "", 1, true, func(w *world, _ name) { w.checkAll() }},
		{"save", "save", 5, true, (*world).opSave},
		{"send", "send", 8, true, (*world).opSend},
		{"succeed", "owners", 5, true, (*world).opSucceed},
		{"discard", "owners", 2, true, (*world).opDiscard},
		{"late", "owners", 4, true, (*world).opLate},
		{"loadorcreate", "owners", 3, true, (*world).opLoadOrCreate},
		{"copy", "copies", 8, true, (*world).opCopy},
		{"spoil", "undecodable", 5, true, (*world).opSpoil},
		{"stray", "stray", 5, true, (*world).opStray},
		{"streak", "streak", 3, true, (*world).opStreak},
		{"undo", "undo", 9, true, (*world).opUndo},
		{"redo", "undo", 4, true, (*world).opRedo},
		{"preview", "preview", 6, true, (*world).opPreview},
		{"flush", "go", 2, true, func(w *world, _ name) { w.flush() }},
		{"across", "across", 6, true, (*world).opAcross},
		{"delete", "delete", 4, true, (*world).opDelete},
		{"purge", "purge", 2, true, (*world).opPurge},
		{"fork", "fork", 4, true, (*world).opFork},
		{"recover", "recover", 4, true, (*world).opRecover},
		{"mark", "recover", 2, true, (*world).opMark},
		{"rebuild", "rebuild", 3, true, (*world).opRebuild},
		{"snapshot", "snapshots", 4, true, (*world).opSnapshot},
		{"deletesnapshot", "snapshots", 2, true, (*world).opDeleteSnapshot},
		{"redact", "redact", 4, true, (*world).opRedact},
		{"repair", "live", 8, true, (*world).opRepair},
		{"compact", "compact", 4, true, (*world).opCompact},
		{"overtake", "overtake", 5, true, (*world).opOvertake},
		{"unarchive", "archive", 3, true, (*world).opUnarchive},
		{"retain", "retention", 2, true, (*world).opRetain},
		{"wait", "timers", 4, true, (*world).opWait},
		{"clockback", "clockback", 3, true, (*world).opClockBack},
		{"migrate", "migrate", 1, true, (*world).opMigrate},
		{"abandon", "abandon", 5, true, (*world).opAbandon},
		{"handback", "command", 2, true, (*world).opHandBack},
		{"cleanup", "cleanup", 1, false, (*world).opCleanup},
		{"vacuum", "vacuum", 1, true, (*world).opVacuum},
		{"rekey", "encryption", 1, true, (*world).opRekey},
		{"days", "days", 2, true, (*world).opDays},
		{"survey", "survey", 2, true, (*world).opSurvey},
		{"scrub", "scrub", 1, true, (*world).opScrub},
		{"burst", "concurrent", 5, false, (*world).opBurst},
		{"lag", "lag", 3, false, (*world).opLag},
		{"reopen", "reopen", 3, false, (*world).opReopen},
		{"expire", "expiry", 2, false, (*world).opExpire},
		{"stricter", "stricter", 2, false, (*world).opStricter},
		{"offline", "offline", 2, false, (*world).opOffline},
		{"deploy", "migrate", 3, false, (*world).opDeploy},
		{"release", "command", 5, false, (*world).opRelease},
		{"withdraw", "withdraw", 2, false, (*world).opWithdraw},
		{"handover", "handover", 3, false, (*world).opHandover},
		{"rehearse", "rehearse", 2, false, (*world).opRehearse},
		{"downtime", "downtime", 2, false, (*world).opDowntime},
		{"backupfile", "backupfile", 2, false, (*world).opBackupFile},
		{"pause", "pause", 1, false, (*world).opPause},
		{"moment", "continuous", 2, false, (*world).opMoment},
		{"restore", "restore", 1, false, (*world).opRestore},
		{"losedisk", "losedisk", 2, false, (*world).opLoseDisk},
		{"unreachable", "unreachable", 1, false, (*world).opUnreachable},
		{"rival", "rival", 2, false, (*world).opRival},
		{"export", "export", 1, false, (*world).opExport},
		{"stock", "stock", 1, false, (*world).opStock},
		{"salvage", "salvage", 1, false, (*world).opSalvage},
		{"corrupt", "corrupt", 2, false, (*world).opCorrupt},
		{"noticed", "noticed", 1, false, (*world).opNoticed},
		{"kill", "kill", 2, false, nil}, // it takes the operations after it; see world.run
	}
}

func (o op) operation() *operation {
	return &operations[slices.IndexFunc(operations, func(x operation) bool { return x.name == o.What })]
}

// do performs an operation, unless shrinking has switched its feature off.
func (w *world) do(o op) {
	operation := o.operation()
	if operation.feature != "" && !w.on(operation.feature) {
		return
	}
	w.ops.Add(1)
	w.rng = rand.New(rand.NewPCG(o.Seed, 1))
	w.opSeed = o.Seed
	o.Game.Kind %= len(w.Strategies)
	w.moveClock(1)
	w.awaitBackground()
	defer w.watchForDelay()()
	w.maybeRest()
	w.maybeTick(o.Game)
	operation.run(w, o.Game)
	w.collectAcks()
	w.awaitBackground()
	w.learnScores()
	if w.chance(2) {
		w.awaitWatchers()
	}
	if operation.inChild && w.chance(4) {
		w.checkLatest(o.Game)
	}
	w.failIfNoticed()
}
