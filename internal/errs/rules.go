package errs

// These texts say what to do after a rule has changed.
const (
	// KeepOldRule is for a past state that the release cannot compute.
	KeepOldRule = "a branch on Meta.Version that keeps the old rule keeps such states readable, and Kind.Recorded does so for all future moves; if the old rule was a mistake, call Store.Rebuild first, which applies the new one to the whole game"
	// RepeatDeploy is for machines whose last moves a new release has replayed by its own rules.
	RepeatDeploy = "to repair the machines that have not been played since, run rollback with the previous binary, deploy that, and then deploy this release again"
)
