package trace

import (
	"fmt"
	"math/rand"
)

// A Model replays a trace and generates the disk contents that a power failure could leave behind
// at the current position. It assumes POSIX semantics and atomic 512-byte sectors:
//
//   - A write or size change is durable after a successful sync of the same file, provided that it
//     returned before the sync was called.
//   - A write through a descriptor opened with O_DSYNC or O_SYNC is durable once it returns.
//   - Any other write is uncertain. It may be present, missing or torn at sector boundaries,
//     independently of all other writes.
//   - The writes that a failed sync should have covered stay uncertain, even if a later sync
//     succeeds.
//   - Name changes (create, rename and unlink) reach the disk in order, and are durable only after
//     an fsync of the directory.
type Model struct {
	Inodes   map[int]*Inode
	NameOps  []Event            // all name changes, in order
	NameDone int                // the number of NameOps that are durable
	Acked    map[string]uint64  // the highest acknowledged sequence number of each machine
	Begun    map[string][]Event // the appends that were started on each machine
}

// An op is a write or a size change.
type op struct {
	ev      Event
	done    bool // the call returned
	durable bool
	failed  bool // the call or its sync failed, so it never becomes durable
}

// An Inode is the state of one file.
type Inode struct {
	base []byte        // the durable content
	ops  []*op         // in order; the first is never durable
	size int64         // the size that the running workload sees
	sync map[int][]*op // for each running sync, the operations that it covers
	byID map[int]*op
}

// NewModel returns the model of an empty directory.
func NewModel() *Model {
	return &Model{Inodes: map[int]*Inode{}, Acked: map[string]uint64{}, Begun: map[string][]Event{}}
}

func (m *Model) inode(n int) *Inode {
	i := m.Inodes[n]
	if i == nil {
		i = &Inode{sync: map[int][]*op{}, byID: map[int]*op{}}
		m.Inodes[n] = i
	}
	return i
}

// apply performs a write or size change on b. If mask is not nil, only the sectors for which it
// returns true are written.
func apply(b []byte, e Event, mask func(sector int64) bool) []byte {
	if e.Kind == Trunc {
		if e.Size < 0 { // fallocate never shrinks a file
			if -e.Size > int64(len(b)) {
				b = append(b, make([]byte, -e.Size-int64(len(b)))...)
			}
			return b
		}
		if e.Size <= int64(len(b)) {
			return b[:e.Size:e.Size]
		}
		return append(b, make([]byte, e.Size-int64(len(b)))...)
	}
	end := e.Off + int64(len(e.Data))
	if end > int64(len(b)) {
		b = append(b, make([]byte, end-int64(len(b)))...)
	}
	if mask == nil {
		copy(b[e.Off:end], e.Data)
		return b
	}
	for o := e.Off; o < end; {
		next := (o/512 + 1) * 512
		if next > end {
			next = end
		}
		if mask(o / 512) {
			copy(b[o:next], e.Data[o-e.Off:next-e.Off])
		}
		o = next
	}
	return b
}

// mergeDurable merges the leading durable operations into the durable content.
func (i *Inode) mergeDurable() {
	n := 0
	for n < len(i.ops) && i.ops[n].durable {
		i.base = apply(i.base, i.ops[n].ev, nil)
		n++
	}
	i.ops = i.ops[n:]
}

// Step advances the model by one event.
func (m *Model) Step(e Event) {
	switch e.Kind {
	case Write, Trunc:
		i := m.inode(e.Ino)
		if e.Kind == Write && e.Off < 0 {
			e.Off = i.size
		}
		o := &op{ev: e, done: e.Kind == Trunc}
		i.ops = append(i.ops, o)
		if e.Kind == Write {
			i.byID[e.ID] = o
			if end := e.Off + int64(len(e.Data)); end > i.size {
				i.size = end
			}
		} else if e.Size >= 0 {
			i.size = e.Size
		} else if -e.Size > i.size {
			i.size = -e.Size
		}
	case WriteEnd:
		for _, i := range m.Inodes {
			if o := i.byID[e.ID]; o != nil {
				o.done = true
				delete(i.byID, e.ID)
				if e.Err != "" {
					o.failed = true // a failed write may be partly on disk
				} else if e.Sync {
					o.durable = true
					i.mergeDurable()
				}
			}
		}
	case SyncBegin:
		i := m.inode(e.Ino)
		for _, o := range i.ops { // a sync covers only the calls that have returned
			if o.done && !o.durable {
				i.sync[e.ID] = append(i.sync[e.ID], o)
			}
		}
	case SyncEnd:
		i := m.inode(e.Ino)
		covered := i.sync[e.ID]
		delete(i.sync, e.ID)
		for _, o := range covered {
			if e.Err != "" {
				if !o.durable {
					o.failed = true
				}
			} else if !o.failed {
				o.durable = true
			}
		}
		i.mergeDurable()
	case Create, Rename, Unlink:
		m.NameOps = append(m.NameOps, e)
		if e.Kind == Create {
			m.inode(e.Ino)
		}
	case DirSync:
		m.NameDone = len(m.NameOps)
	case Ack:
		if e.Hi > m.Acked[e.Machine] {
			m.Acked[e.Machine] = e.Hi
		}
	case Begin:
		m.Begun[e.Machine] = append(m.Begun[e.Machine], e)
	}
}

// An Image is one possible state of the directory after a power failure.
type Image struct {
	Files map[string][]byte // the content of each file, by name
	How   string            // describes which uncertain writes the image contains
}

// names returns the directory entries after the first n name changes.
func (m *Model) names(n int) map[string]int {
	t := map[string]int{}
	for _, e := range m.NameOps[:n] {
		switch e.Kind {
		case Create:
			t[e.Name] = e.Ino
		case Rename:
			if ino, ok := t[e.Name]; ok {
				t[e.Name2] = ino
				delete(t, e.Name)
			}
		case Unlink:
			delete(t, e.Name)
		}
	}
	return t
}

// Uncertain returns the number of writes and size changes that are not durable.
func (m *Model) Uncertain() (n int) {
	for _, i := range m.Inodes {
		for _, o := range i.ops {
			if !o.durable {
				n++
			}
		}
	}
	return n
}

// Images yields up to max crash images for the current position; some may be identical.
//
// If there are few uncertain writes, it yields every subset of them. Otherwise it yields the empty
// set, the full set, and a sample of prefixes, single writes, sets that lack one write, and random
// subsets. A third of max is reserved for images with a torn write.
func (m *Model) Images(max int, rnd *rand.Rand, yield func(Image) bool) {
	type ref struct {
		ino int
		k   int
	}
	var un []ref
	for ino := 0; ino <= len(m.Inodes)+1; ino++ {
		i := m.Inodes[ino]
		if i == nil {
			continue
		}
		for k, o := range i.ops {
			if !o.durable {
				un = append(un, ref{ino, k})
			}
		}
	}
	n := len(un)
	build := func(keep []bool, tornAt int, mask func(int64) bool, nameN int, how string) bool {
		in := map[ref]int{}
		for x, r := range un {
			in[r] = x
		}
		im := Image{Files: map[string][]byte{}, How: how}
		for name, ino := range m.names(nameN) {
			i := m.Inodes[ino]
			b := append([]byte(nil), i.base...)
			for k, o := range i.ops {
				x, uncertain := in[ref{ino, k}]
				switch {
				case !uncertain:
					b = apply(b, o.ev, nil)
				case x == tornAt:
					b = apply(b, o.ev, mask)
				case keep[x]:
					b = apply(b, o.ev, nil)
				}
			}
			im.Files[name] = b
		}
		return yield(im)
	}
	nm := func() int { // picks how many name changes reached the disk
		if m.NameDone == len(m.NameOps) {
			return m.NameDone
		}
		return m.NameDone + rnd.Intn(len(m.NameOps)-m.NameDone+1)
	}
	left := max
	emit := func(keep []bool, torn int, mask func(int64) bool, how string) bool {
		if left <= 0 {
			return false
		}
		left--
		return build(keep, torn, mask, nm(), how)
	}
	set := func(f func(i int) bool) []bool {
		b := make([]bool, n)
		for i := range b {
			b[i] = f(i)
		}
		return b
	}
	tornShare := max / 3
	plain := max - tornShare
	left = plain
	if n == 0 {
		emit(nil, -1, nil, "nothing uncertain")
		return
	}
	if n < 16 && 1<<n <= plain {
		for s := 0; s < 1<<n; s++ {
			if !emit(set(func(i int) bool { return s>>i&1 == 1 }), -1, nil, fmt.Sprintf("subset %0*b of %d", n, s, n)) {
				return
			}
		}
	} else {
		emit(set(func(int) bool { return false }), -1, nil, "none of the uncertain writes")
		emit(set(func(int) bool { return true }), -1, nil, "all uncertain writes")
		for _, p := range rnd.Perm(n) {
			switch p % 3 {
			case 0:
				emit(set(func(i int) bool { return i < p }), -1, nil, fmt.Sprintf("first %d of %d", p, n))
			case 1:
				emit(set(func(i int) bool { return i == p }), -1, nil, fmt.Sprintf("only number %d of %d", p, n))
			case 2:
				emit(set(func(i int) bool { return i != p }), -1, nil, fmt.Sprintf("all but number %d of %d", p, n))
			}
			if left <= plain/3 {
				break
			}
		}
		for left > 0 {
			if !emit(set(func(int) bool { return rnd.Intn(2) == 0 }), -1, nil, fmt.Sprintf("random subset of %d", n)) {
				break
			}
		}
	}
	left = tornShare
	for left > 0 {
		t := rnd.Intn(n)
		var mask func(int64) bool
		o := m.Inodes[un[t].ino].ops[un[t].k].ev
		first := o.Off / 512
		secs := int64(len(o.Data))/512 + 1
		how := ""
		switch rnd.Intn(3) {
		case 0:
			c := first + rnd.Int63n(secs+1)
			mask, how = func(s int64) bool { return s < c }, fmt.Sprintf("torn: number %d cut after %d sectors", t, c-first)
		case 1:
			c := first + rnd.Int63n(secs+1)
			mask, how = func(s int64) bool { return s >= c }, fmt.Sprintf("torn: number %d without its first %d sectors", t, c-first)
		default:
			seed := rnd.Int63()
			mask, how = func(s int64) bool { return (uint64(s+1)*0x9E3779B97F4A7C15^uint64(seed))>>33&1 == 0 }, fmt.Sprintf("torn: number %d random sectors", t)
		}
		p := rnd.Intn(3)
		keep := set(func(i int) bool { return p == 0 || (p == 1 && rnd.Intn(2) == 0) || (p == 2 && i < t) })
		if !emit(keep, t, mask, how) {
			return
		}
	}
}
