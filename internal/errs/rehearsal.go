package errs

// These texts say what to do about each class of problem that a rehearsal finds in a machine.
const (
	// ChangedApply is for a replay that differs from what is stored.
	ChangedApply = "make Apply and Phase give their old results for stored events, for example by putting the new rule behind a new field of the event; " +
		"if Apply sets a new field of the state, raise Kind.Version and add a migration that computes it; " +
		"if the stored result is wrong, because of a bug or a field that a rollback lost, deploy anyway (handover.Options.Accept) and call Store.Rebuild"
	// ChangedByMigration replaces ChangedApply for a machine that the release migrates.
	ChangedByMigration = "change the migrations or Apply, so that replaying the migrated events gives the migrated state; " +
		"if a new field cannot be computed from the old state, give migrated events a flag that tells Apply to leave it alone"
	// ChangedByLoss replaces ChangedApply if the release drops stored fields or reads a newer version.
	ChangedByLoss = "this release does not reproduce the moves of the newer one, which AcceptLostFields cannot make up for: " +
		"keep the newer release, or deploy one that has its fields and its Apply; " +
		"if you wait until these machines finish, the rehearsal passes, but their history is still replayed wrongly"
	// FailedMigration is for a migration that fails, or whose result is rejected.
	FailedMigration = "correct the migration so that it converts this machine, and rehearse again"
	// Misfit is for a stored value that its type cannot hold.
	Misfit = "change the type so that it reads the stored value, or raise Kind.Version and convert the value in a migration"
	// FailedFunction is for any other function of the application that fails or panics.
	FailedFunction = "correct the function so that it accepts what is already stored, and rehearse again; a rule for new moves only belongs in Check"
)
