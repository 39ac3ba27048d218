package core

// Stopped returns the reason why the database has stopped writing, or nil.
func (db *DB) Stopped() error {
	if cause := db.committer.stopped.Load(); cause != nil {
		return *cause
	}
	return nil
}

// CommitRunning reports whether the engine is storing a group.
func (db *DB) CommitRunning() bool { return db.committer.since.Load() != 0 }

// StopAndWakeReaders ends all writing from outside the committer's goroutine. It also wakes the
// readers that are waiting for records, which the committer does only after a group.
func (db *DB) StopAndWakeReaders(cause error) {
	db.committer.stop(cause)
	db.Notifier.Committed(nil, true)
}

// stopWithFile ends all writing if the file must be opened again. Waiting for a commit to fail is
// not enough: after a failed read, moves already fail while their machine is loaded.
func (db *DB) stopWithFile() {
	err := db.fileStopped()
	committing := db.CommitRunning() // If that commit has failed, its error is more exact.
	if err != nil && !committing && db.Stopped() == nil {
		db.StopAndWakeReaders(err)
	}
}

// fileStopped returns the reason why the database's file must be opened again, or nil.
func (db *DB) fileStopped() error {
	if file := db.FileEngine(); file != nil {
		return file.Stopped()
	}
	return nil
}
