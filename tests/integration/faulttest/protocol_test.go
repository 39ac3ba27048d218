//go:build linux

package faulttest

// A config tells a server process which shard to open.
type config struct {
	Engine   string
	Shared   bool
	Addrs    []string
	Recorded bool
}

type op string

const (
	opMove   op = "move"   // append to Game, with the move's name as the key
	opOnce   op = "once"   // append to Game without a key; never sent again
	opTrade  op = "trade"  // append to Game and Other in one transaction
	opClaim  op = "claim"  // create Game in a transaction, unless Other exists
	opLoad   op = "load"   // load the view of Game
	opList   op = "list"   // list the games with Label, or all if it is empty
	opTotals op = "totals" // load the projection's result
)

type request struct {
	Op                 op
	Game, Other, Label string
	Move               moved
	Tick               bool // an append uses Go with Within
}

type outcome string

const (
	succeeded outcome = "succeeded"
	refused   outcome = "refused"
	failed    outcome = "failed"  // this attempt stored nothing, and may be sent again
	unknown   outcome = "unknown" // this attempt may be stored
	fatal     outcome = "fatal"   // an error that tells a client to give up
)

type answer struct {
	Outcome  outcome
	Error    string
	Seq      int // of an append
	Repeated bool
	Seen     game              // by a load, or by the rule that refused a move
	Games    map[string]prefix // of the totals, or of a list, which has no hashes
}

func (a answer) final() bool { return a.Outcome == succeeded || a.Outcome == refused }

// A notice is a line of a server's standard output.
type notice struct {
	Opened, Closed bool
	Problem        string
	Game           string // a watcher of this game received View
	View           prefix
}
