package report

import "time"

// FeedStats describe a reader of DB.Feed that saves its position under a name, such as a
// projection. The fields other than Pos and Behind are set only for a projection that project.Run
// has started in this process since Open.
type FeedStats struct {
	Pos    uint64 // the last saved position, or a later one that a busy projection has yet to save
	Behind uint64 // an upper bound on the number of records after Pos

	// Lag is how long the projection has been working or failing without catching up. It is 0 while
	// the projection is idle or another process is running it, and after its context is canceled.
	Lag time.Duration
	// Error is why the projection is stuck or has stopped. It is empty while there is progress.
	Error string
	// Stopped reports that project.Run has returned an error, other than for a canceled context or
	// a closed database. Running the projection again under the same name clears it.
	Stopped bool
	// Standby reports that another process is running the projection (see Options.Shared).
	Standby bool
	// SetAside counts the records that the projection skipped, because it failed to process them or
	// they could not be decoded.
	SetAside int64
	// Losses counts the incidents that may have made the projection's results wrong. One cause is
	// that records were compacted, purged or rolled back before it read them. The other is that a
	// restore or an import replaced the database's timeline.
	Losses int64
	// Eventless names a kind whose writes the projection cannot see, because the kind stores no
	// events (the strategy SnapshotOnly). It is empty if there is no such kind.
	//
	// Eventless is set only if the projection sets neither Kinds nor Aside in its project.Options.
	// With those options, a kind that Kinds excludes is ignored. Any other kind without events is
	// reported to Aside, or makes project.Run fail if Aside is nil.
	Eventless string
}
