package report

import "time"

// FeedStats describe a named reader of DB.Feed. The fields after Behind are set only for a
// projection that project.Run has started in this process since Open.
type FeedStats struct {
	Pos    uint64 // the last saved position
	Behind uint64 // an upper bound on the number of records after Pos

	// Lag is how long the projection has been working or failing without catching up. It is 0 while
	// the projection is idle or on standby, and after its context is canceled.
	Lag time.Duration
	// Error is why the projection is stuck or has stopped. It is empty while there is progress.
	Error string
	// Stopped reports that Run has returned an error other than a canceled context or a closed
	// database. Running the name again clears it.
	Stopped bool
	// Standby reports that another process is running the projection (see Options.Shared).
	Standby bool
	// SetAside counts the records that were skipped because they failed or could not be decoded.
	SetAside int64
	// Losses counts the reports of records that were compacted or purged before they were read, and
	// of restores and imports.
	Losses int64
	// Eventless names a kind that the projection cannot see because the kind keeps no events. It is
	// empty if project.Options.Aside or project.Options.Kinds has dealt with all such kinds.
	Eventless string
}
