package cli

// verbs returns all verbs, in the order of help. Each call returns new ones, because their flags keep what was given.
func verbs() []*verb {
	return []*verb{
		infoVerb(), lsVerb(), showVerb(), logVerb(), queryVerb(), tailVerb(), statsVerb(), pageVerb(),
		checkVerb(), scrubVerb(), verifyVerb(), learnVerb(),
		backupVerb(), restoreVerb(), backupsLsVerb(), backupsValidateVerb(), backupsPruneVerb(), exportVerb(), importVerb(), adoptVerb(),
		recoverVerb(), forkVerb(), compactVerb(), migrateVerb(), redactVerb(), purgeVerb(),
		vacuumVerb(), salvageVerb(), keysLsVerb(), keysRotateVerb(),
		benchVerb(), completionVerb(), versionVerb(), helpVerb(),
	}
}
