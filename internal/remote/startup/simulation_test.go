package startup_test

import (
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/remote/startup"
	"github.com/liap-tui/savepoint/internal/test/long"
)

const (
	second = time.Second
	lasts  = 30 * second
)

// TestSimulation runs three disks against one store on simulated time. Their servers start with
// old, empty and current files, play, crash, close and hand over. The store is slow, unreachable,
// loses answers and lists late. A failure names the invariant that was broken.
func TestSimulation(t *testing.T) {
	reached := map[string]int{}
	seeds := long.Pick(2000, 10_000)
	for seed := range long.Seeds(t, seeds) {
		w := &world{t: t, rng: rand.New(rand.NewPCG(seed, 0)), reached: reached}
		w.run()
	}
	if reached["seed"] > 1 {
		for _, what := range []string{"restored", "stale", "locked", "expired", "replaced", "early", "unlisted", "own write", "no lease"} {
			require.Greater(t, reached[what], seeds/100, what)
		}
	}
}

// A move is the end of a history. nil is the empty history.
type move struct{ before *move }

func (m *move) contains(other *move) bool {
	for m != other && m != nil {
		m = m.before
	}
	return m == other
}

type upload struct {
	tip      *move
	listedAt time.Duration
	released bool // a released lease has recorded it
}

type record struct {
	version, beat    int
	holder           *process // nil if there is no lease
	leaseFile, host  int
	free, challenged bool
	end              int // the number of uploads
}

type world struct {
	t       *testing.T
	rng     *rand.Rand
	reached map[string]int
	now     time.Duration
	tasks   []*task

	lease      record
	uploads    []upload
	takes      int
	lag        time.Duration
	calm       bool // no new faults begin
	forgetful  bool // the answer to every write of the lease is lost
	processes  []*process
	leaseFiles int
}

// A task is a coroutine that runs at simulated times.
type task struct {
	wake time.Duration
	next func() (time.Duration, bool)
	stop func()
}

// A sleeper suspends its task. It returns false if the task has to end.
type sleeper = func(time.Duration) bool

func (w *world) spawn(body func(sleeper)) {
	next, stop := iter.Pull(body)
	w.tasks = append(w.tasks, &task{w.now, next, stop})
}

func (w *world) runUntil(end time.Duration) {
	for len(w.tasks) > 0 {
		first := slices.MinFunc(w.tasks, func(a, b *task) int { return int(min(max(a.wake-b.wake, -1), 1)) })
		if first.wake > end {
			break
		}
		w.now = first.wake
		if d, ok := first.next(); ok {
			first.wake += d
		} else {
			w.tasks = slices.DeleteFunc(w.tasks, func(t *task) bool { return t == first })
		}
	}
	w.now = end
}

func (w *world) chance(n int) bool                  { return w.rng.IntN(n) == 0 }
func (w *world) upTo(d time.Duration) time.Duration { return time.Duration(w.rng.Int64N(int64(d))) }

func (w *world) check(ok bool, invariant string) {
	if !ok {
		w.t.Fatalf("at %v: invariant %s", w.now, invariant)
	}
}

func (w *world) run() {
	defer func() {
		for _, t := range w.tasks {
			t.stop()
		}
	}()
	w.reached["seed"]++
	w.forgetful = w.chance(5)
	if w.chance(2) {
		w.lag = w.upTo(45 * second)
	}
	disks := []*disk{{host: 1}, {host: 2}, {host: 3}}
	for range 25 {
		w.operate(disks[w.rng.IntN(len(disks))], disks[w.rng.IntN(len(disks))])
		w.runUntil(w.now + w.upTo(30*second))
	}

	w.calm = true
	for _, p := range w.processes {
		p.dead = true
	}
	last := w.start(&disk{host: 4}, startup.Config{Leased: true}, false)
	w.runUntil(w.now + 3*lasts)
	w.check(last.joined, "7: a server on a new disk does not start although all others are dead")
}

type disk struct {
	exists          bool
	file            *move
	leaseFile, host int
	downUntil       time.Duration
	slow            bool
	running         *process
}

// operate does one thing that an operator or an accident might do.
func (w *world) operate(d, other *disk) {
	config := startup.Config{Leased: true, HeldLast: d.leaseFile != 0, Optional: d.leaseFile != 0 && !w.chance(4)}
	if w.chance(3) {
		config.Wait = time.Hour
	}
	p := d.running
	n := w.rng.IntN(10)
	switch {
	case n == 0:
		d.downUntil = w.now + w.upTo(3*lasts)
	case n == 1:
		d.slow = !d.slow
	case n == 2:
		w.start(&disk{host: 5}, startup.Config{}, false)
	case p != nil && !p.dead && n < 5:
		p.closing = true
	case p != nil && !p.dead && n < 7:
		p.dead = true
		if n == 5 && p.joined {
			w.start(d, config, true)
		}
	case p != nil && !p.dead:
	case n == 3:
		d.exists = false
		d.file = nil
		d.leaseFile = 0
	case n == 4: // A clone of a disk, which may be in use, or a snapshot of it.
		d.exists = other.exists
		d.file = other.file
		d.leaseFile = other.leaseFile
		for d.file != nil && !w.chance(3) {
			d.file = d.file.before
		}
	default:
		w.start(d, config, false)
	}
}

type process struct {
	*world
	*disk
	config      startup.Config
	machine     *startup.Machine
	sleep       sleeper
	myLeaseFile int
	handedOver  bool

	dead, closing, joined bool
	confirmed             time.Duration
	read                  record
	answered, doubted     bool
	accepted              bool
	verifiedAt            time.Duration
	takesSeen             int
	downloaded            *move
	took                  bool
}

func (w *world) start(d *disk, c startup.Config, handover bool) *process {
	p := &process{world: w, disk: d, config: c, machine: startup.New(c), myLeaseFile: d.leaseFile, handedOver: handover}
	if p.myLeaseFile == 0 {
		w.leaseFiles++
		p.myLeaseFile = w.leaseFiles
	}
	d.running = p
	w.processes = append(w.processes, p)
	w.spawn(func(sleep sleeper) {
		if !handover && !sleep(3*second) {
			return
		}
		was := p.machine.Serving()
		p.machine.Silence()
		beganServing := !was && p.machine.Serving()
		mayServe := c.Optional && !p.answered
		w.check(!beganServing || mayServe, "5: moves are accepted although the store has answered")
		for !p.dead {
			if !p.closing && (p.joined || p.machine.Serving()) {
				d.file = &move{d.file}
			}
			if !sleep(w.upTo(20 * second)) {
				return
			}
		}
	})
	w.spawn(func(sleep sleeper) {
		p.sleep = func(d time.Duration) bool { return sleep(d) && !p.dead }
		if p.join() && c.Leased {
			p.hold()
		}
		p.dead = true
	})
	return p
}

// request applies effect in the store. It reports whether an answer has arrived.
func (p *process) request(effect func()) bool {
	latency := 50 * time.Millisecond
	if p.slow {
		latency = 4 * second
	}
	if !p.sleep(p.upTo(latency)) || p.now < p.downUntil {
		p.sleep(second)
		return false
	}
	effect()
	return p.sleep(p.upTo(latency)) && (p.calm || !p.chance(40))
}

// swap writes the lease if it is still as last read.
func (p *process) swap(r record, applied func()) startup.Result {
	result := startup.Changed
	answered := p.request(func() {
		if p.lease.version == p.read.version {
			applied()
			r.version = p.lease.version + 1
			p.lease = r
			if !p.forgetful { // Otherwise the request is repeated, and then rejected.
				result = startup.OK
			}
		}
	})
	if !answered {
		return startup.Unreachable
	}
	return result
}

func (p *process) mine() record {
	return record{beat: p.read.version + 1, holder: p, leaseFile: p.myLeaseFile, host: p.host, free: !p.config.Leased, end: p.read.end}
}

func (p *process) holder(r record) startup.Holder {
	switch {
	case r.holder == nil:
		return startup.Nobody
	case r.holder == p:
		return startup.Self
	case r.leaseFile != p.myLeaseFile:
		return startup.Stranger
	case r.host == p.host:
		return startup.Predecessor
	}
	return startup.SameDisk
}

// join carries out the steps of the machine.
func (p *process) join() bool {
	m := p.machine
	began := p.now
	for !p.dead && !p.closing {
		step := m.Step()
		result := startup.OK
		at := p.now
		switch step {
		case startup.Read:
			var r record
			if !p.request(func() { r = p.lease }) {
				result = startup.Unreachable
				break
			}
			p.observe(r, p.now-began)
			if r.holder == p && !r.challenged {
				p.confirmed = at
				p.reached["own write"]++
			}
			continue
		case startup.Probe:
			if !p.request(func() {}) {
				result = startup.Unreachable
			}
		case startup.Challenge:
			r := p.read
			r.challenged = true
			result = p.swap(r, func() {})
		case startup.Verify:
			result = p.verify()
		case startup.Take:
			result = p.swap(p.mine(), p.taking)
			if result == startup.OK {
				p.confirmed = at
			}
		case startup.Pause:
			if !p.sleep(2 * second) {
				return false
			}
		case startup.Join:
			p.admitted()
			return true
		case startup.Refuse:
			if m.Reason() == startup.Locked {
				p.reached["locked"]++
			}
			return false
		}
		was := m.Serving()
		m.Done(p.now-began, result)
		if m.Serving() && !was {
			p.check(p.config.Optional && result == startup.Unreachable && !p.doubted, "5: moves are accepted although another server has held the lease")
			p.reached["early"]++
		}
	}
	return false
}

func (p *process) observe(r record, since time.Duration) {
	l := startup.Lease{Holder: p.holder(r), Free: r.free, Challenged: r.challenged, Lasts: lasts}
	if r.holder != nil {
		l.Version, l.Beat = fmt.Sprint(r.version), fmt.Sprint(r.beat)
	}
	heldByClone := func(r record) bool { return p.holder(r) == startup.SameDisk && !r.free }
	running := heldByClone(r) && heldByClone(p.read) && r.beat != p.read.beat
	serving := p.machine.Serving()
	p.read = r
	p.answered = true
	p.machine.Read(since, l)
	if l.Holder == startup.Stranger {
		p.doubted = true
		p.leaseFile = 0
	}
	if serving && (l.Holder == startup.Stranger || running) {
		p.check(!p.machine.Serving(), "4: a server that has been replaced still accepts moves")
		p.reached["replaced"]++
	}
}

func (p *process) verify() startup.Result {
	p.accepted = false
	p.verifiedAt = p.now
	p.takesSeen = p.takes
	listed := 0
	answered := p.request(func() {
		for listed < len(p.uploads) && p.uploads[listed].listedAt <= p.now {
			listed++
		}
	})
	if !answered || (p.slow && !p.sleep(p.upTo(2*lasts))) {
		return startup.Unreachable
	}
	if p.read.free && listed < p.read.end {
		p.reached["unlisted"]++
		return startup.Unlisted
	}
	p.downloaded = nil
	if listed > 0 {
		p.downloaded = p.uploads[listed-1].tip
	}
	if p.exists && !p.file.contains(p.downloaded) {
		p.check(!p.took, "2: a server that is rejected has taken the lease")
		p.reached["stale"]++
		return startup.Rejected
	}
	p.accepted = true
	return startup.OK
}

// taking is called when the store applies a Take.
func (p *process) taking() {
	p.check(p.accepted, "2: the lease is taken for a file that has not been accepted")
	p.took = true
	if p.lease.holder == p {
		return
	}
	p.check(p.takes == p.takesSeen, "1: another server has held the lease since the file was verified")
	p.takes++
	p.takesSeen++
	if h := p.lease.holder; h != nil && !p.lease.free && p.holder(p.lease) != startup.Predecessor {
		p.check(h.confirmed == 0 || p.now-h.confirmed > lasts, "3: the holder is still certain of its lease")
		p.reached["expired"]++
	}
}

func (p *process) admitted() {
	p.check(p.accepted, "1: the file has not been verified")
	if !p.config.Leased {
		p.check(p.took || p.read.holder == nil || p.read.free, "3: a server without a lease ignores the holder")
		p.reached["no lease"]++
		return
	}
	if !p.exists {
		p.exists = true
		p.file = p.downloaded
		p.reached["restored"]++
	}
	p.joined = true
	p.leaseFile = p.myLeaseFile
	if p.lease.holder != p { // It was replaced while the answer was under way, and stores nothing.
		return
	}
	// Only a late listing after a crash can hide an upload.
	for _, u := range slices.Backward(p.uploads) {
		if p.lag == 0 || u.released || u.listedAt <= p.verifiedAt {
			p.check(p.file.contains(u.tip), "1, 3 or 6: the history gets shorter")
			break
		}
	}
}

// hold keeps the lease and uploads the file, as package offsite does.
func (p *process) hold() {
	stored := p.read.end
	for {
		at := p.now
		closing := p.closing
		var r record
		if p.request(func() { r = p.lease }) {
			p.read = r
			if r.holder != p {
				p.leaseFile = 0
				return
			}
			if !r.challenged || p.swap(p.mine(), func() {}) == startup.OK {
				p.confirmed = at
			}
		}
		if tip := p.file; p.now-p.confirmed < lasts/4*3 {
			p.request(func() {
				p.uploads = append(p.uploads, upload{tip: tip, listedAt: p.now + p.lag})
				stored = len(p.uploads)
			})
		}
		if closing && p.read.holder == p {
			r := p.mine()
			r.free = true
			r.end = stored
			p.swap(r, func() {
				if stored > 0 {
					p.uploads[stored-1].released = true
				}
			})
			return
		}
		if !p.sleep(lasts / 4) {
			return
		}
	}
}
