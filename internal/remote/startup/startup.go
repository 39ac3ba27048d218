// Package startup decides whether a starting server may write to a backup. It is a state machine
// that does no I/O and reads no clock: package offsite carries out each [Step], and reports the
// result. The terms are those of that package.
//
// A server reads the lease until it could take it, verifies its file, and then takes the lease on
// the condition that it has not changed since that read.
//
// # Invariants
//
//  1. A server joins only with a file that was verified after the last wait for the lease. No other
//     server has held the lease between the start of that verification and the join.
//  2. A server takes the lease only after its file has been accepted, so one that is rejected never
//     stops the holder.
//  3. A lease is taken from another server only after a challenge has stayed unanswered for the
//     lease's whole period. That applies also to a server that uses no lease itself.
//  4. A server that already accepts moves never waits for another holder. It stops at the first
//     sign of one.
//  5. A server accepts moves before it has joined only if it was the last holder as far as it
//     knows, and the object store is silent or has failed. A slow object store is not an
//     unreachable one.
//  6. A file is verified only against a listing that reaches the end of the log which the lease
//     records.
//  7. A write of the lease that was stored counts, even if its answer was lost.
//
// By 1, 3 and 6, the timeline that a restore uses never gets shorter. The exception is a file that
// an operator has chosen, which Verify accepts.
package startup

import "time"

// Config describes the starting server.
type Config struct {
	// Leased is false if the server uses no lease. It then only makes sure that no other server
	// holds one. If it takes an expired lease, it releases it in the same write.
	Leased bool
	// HeldLast means that the file was the last to hold the lease, as far as its host knows.
	HeldLast bool
	// Optional means that the server may accept moves while the object store is unreachable.
	Optional bool
	// Wait is how long the server waits for a holder that is running.
	Wait time.Duration
}

// A Holder says who has written a lease, relative to the starting server.
type Holder int

// The holders.
const (
	Nobody      Holder = iota // there is no lease object
	Self                      // this process
	Predecessor               // an earlier process that had this very file open
	SameDisk                  // this disk on another host, or a clone of it that may be running
	Stranger
)

// A Lease is what a read of the lease object has shown.
type Lease struct {
	Holder     Holder
	Version    string // changes with each write
	Beat       string // changes with each write by a holder, but not with a challenge
	Free       bool
	Challenged bool
	Lasts      time.Duration
}

// A Step is what the server has to do next.
type Step int

// The steps. Report the result of Read with [Machine.Read] if it succeeds, and all other results
// with [Machine.Done]. Challenge and Take are conditional on the version of the latest Read.
const (
	Read      Step = iota // read the lease
	Probe                 // test the object store's permissions and conditional writes
	Challenge             // mark the lease as challenged
	Verify                // compare the file with the backup, or download it if it is missing
	Take                  // write the lease
	Pause                 // let a moment pass
	Join                  // final: write to the backup
	Refuse                // final: do not start, or stop accepting moves; see Machine.Reason
)

// A Result is the result of a step.
type Result int

// The results.
const (
	OK          Result = iota
	Changed            // Challenge or Take: the object store has rejected the condition
	Unlisted           // Verify: the listing ends before the log does
	Rejected           // Verify: the file may not continue the backup
	Unreachable        // the object store has failed, and may work later
	Denied             // the object store's answer will be the same next time
)

// A Reason says why a server is refused.
type Reason int

// The reasons.
const (
	Failed    Reason = iota // see the error of the latest step
	Locked                  // another server holds the lease, or has held it since this one did
	Unchanged               // the object store rejects writes whose condition is true
)

const (
	// maxListingLag is how long a listing may take to show the end of the log.
	maxListingLag = time.Minute
	// maxRejections is the number of rejected writes, all on one unchanged version, after which the
	// object store counts as unable to change the lease. A few may be conflicts with other
	// requests.
	maxRejections = 5
)

// A Machine is the state of one start. Times are durations since its beginning.
type Machine struct {
	config Config
	step   Step
	reason Reason

	serving  bool // the server accepts moves
	answered bool // the object store has answered
	doubted  bool // the lease has shown that another server may have written to the backup
	probed   bool

	lease    Lease
	seen     time.Duration // when this version of the lease was first read
	waiting  bool          // the previous read has shown a holder too
	verified bool          // the file was accepted after this version, or the one that Self replaced, was read
	rejected int           // writes on this version
	lagging  bool
	lagSince time.Duration
}

// New returns the Machine of a server that has done nothing yet.
func New(c Config) *Machine { return &Machine{config: c} }

// Step returns the next step.
func (m *Machine) Step() Step { return m.step }

// Reason returns the reason for the step Refuse.
func (m *Machine) Reason() Reason { return m.reason }

// Serving reports whether the server may accept moves although it has not joined yet.
func (m *Machine) Serving() bool { return m.serving && m.step != Refuse }

// Silence reports that players should not wait any longer for the object store's first answer. That
// is the case after a few seconds, and at once after a handover.
func (m *Machine) Silence() {
	if m.config.Optional && !m.answered {
		m.serving = true
	}
}

// Read reports the result of the step Read.
func (m *Machine) Read(now time.Duration, l Lease) {
	holderAnswered := m.waiting && l.Beat != m.lease.Beat
	if l.Version != m.lease.Version {
		m.seen = now
		m.rejected = 0
		m.verified = m.verified && l.Holder == Self
	}
	otherServer := l.Holder == SameDisk || l.Holder == Stranger
	held := otherServer && !l.Free
	replaced := m.config.Leased && l.Holder == Stranger
	m.lease = l
	m.waiting = held
	m.answered = true
	m.doubted = m.doubted || held || replaced

	expired := l.Challenged && now-m.seen > l.Lasts
	waits := held && !expired && m.rejected < maxRejections // Otherwise no holder could answer.

	holderRuns := held && holderAnswered
	outOfPatience := m.serving || now >= m.config.Wait
	newToStore := !m.config.HeldLast || l.Holder == Nobody

	switch {
	case m.serving && replaced, holderRuns && outOfPatience:
		m.refuse(Locked)
	case newToStore && !m.probed:
		m.step = Probe
	case m.rejected >= maxRejections && m.config.Leased:
		m.rejected = 0
		m.fail(Denied, Unchanged)
	case waits && !l.Challenged:
		m.step = Challenge
	case waits:
		m.step = Pause
	case !m.verified:
		m.step = Verify
	case m.needsWrite():
		m.step = Take
	default:
		m.step = Join
	}
}

// needsWrite reports whether a lease that is available has to be written before the server joins.
func (m *Machine) needsWrite() bool {
	l := &m.lease
	if m.config.Leased {
		return l.Holder != Self || l.Challenged
	}
	return l.Holder != Nobody && !l.Free && m.rejected < maxRejections
}

// Done reports the result of any step but a successful Read.
func (m *Machine) Done(now time.Duration, r Result) {
	switch {
	case r == Unreachable || r == Denied:
		m.fail(r, Failed)
	case r == Rejected:
		m.refuse(Failed)
	case r == Unlisted:
		if !m.lagging {
			m.lagging = true
			m.lagSince = now
		}
		m.step = Pause
		if now-m.lagSince > maxListingLag {
			m.fail(Denied, Failed)
		}
	case r == Changed:
		m.rejected++
		m.step = Pause
	case m.step == Probe:
		m.probed = true
		m.step = Read
	case m.step == Verify:
		// Take or another Read shows whether the lease has changed in the meantime.
		m.verified = true
		m.lagging = false
		m.step = Read
		if m.needsWrite() {
			m.step = Take
		}
	case m.step == Take:
		m.step = Join
	case m.step == Challenge:
		m.step = Pause
	default:
		m.step = Read
	}
}

// fail handles a step that the object store has made impossible. A server that accepts moves tries
// again for as long as it runs.
func (m *Machine) fail(r Result, why Reason) {
	mayStartWithoutStore := m.config.Optional && !m.doubted
	if r == Unreachable && mayStartWithoutStore {
		m.serving = true
	}
	m.step = Pause
	m.reason = why
	if !m.serving {
		m.refuse(why)
	}
}

func (m *Machine) refuse(why Reason) {
	m.step = Refuse
	m.reason = why
}
