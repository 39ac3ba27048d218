package errs

// RepeatDeploy is for machines whose last moves a new release has replayed by its own rules.
const RepeatDeploy = "to repair the machines that have not been played since, run rollback with the previous binary, deploy that, and then deploy this release again"
