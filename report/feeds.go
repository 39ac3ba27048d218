package report

// FeedStats say how far a reader of DB.Feed has come.
type FeedStats struct {
	Pos    uint64 // saved last
	Behind uint64 // how many records come after it, at most
}
