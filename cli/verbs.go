package cli

// verbs returns all commands, in the order in which help lists them. Each call returns new values,
// because a command stores its parsed flags.
func verbs() []*verb {
	return []*verb{
		infoVerb(), lsVerb(), showVerb(), logVerb(), queryVerb(), tailVerb(), statsVerb(), pageVerb(),
		checkVerb(), scrubVerb(), verifyVerb(), rehearseVerb(), learnVerb(),
		backupVerb(), restoreVerb(), backupsLsVerb(), backupsValidateVerb(), backupsPruneVerb(), exportVerb(), importVerb(), adoptVerb(),
		recoverVerb(), forkVerb(), compactVerb(), migrateVerb(), redactVerb(), purgeVerb(),
		vacuumVerb(), salvageVerb(), keysLsVerb(), keysRotateVerb(),
		benchVerb(), completionVerb(), versionVerb(), helpVerb(),
	}
}
