package engine

import "context"

// Query selects events by position and by their Terms.
type Query struct {
	After, Before    uint64 // After < pos < Before; a Before of 0 means no upper bound
	Newest           bool   // latest first
	Kind             uint32 // kind of the write that stored or restored the event; 0 = any
	MinTime, MaxTime int64  // MinTime <= Time <= MaxTime; both 0 = any
	Name, From, To   string // empty = any
	Actor            string // empty = any
	Origin           uint8  // 0 = any
	Limit            int    // maximum number of events; reaching it ends the Query as Stop does; 0 = no limit
}

// A Querier is an Engine that can find events by their Terms. Instead of storing Event.Terms, it
// may parse them from Event.Bytes. For example, the bolt engine stores only Terms.Time, and reads
// Name, From, To, Actor and Origin from the start of Bytes, which it expects to be in the encoding
// of internal/record. Events that do not start with that encoding match every query for their kind
// and time.
type Querier interface {
	// Query calls fn for the events that q selects, in position order, or in reverse if Newest is
	// set. It may also deliver events that do not match, so the caller must test each one, but it
	// never delivers an event twice or out of order. Purged and trimmed events are omitted. A
	// corrupt event that might match q is delivered as a Record with Err set. Query behaves like
	// Feed with respect to corrupt heads, events that are committed or removed during the call, and
	// the rules for fn, Stop, ctx and borrowed bytes.
	Query(ctx context.Context, q Query, fn func(Record) error) error
}
