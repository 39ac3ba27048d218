package read

import (
	"bytes"
	"context"
	"errors"
	"sync"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/bolt/memtable"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// headScan reads heads in key order. It merges two sources: the heads in the file, and the machines
// in the memtable, whose writes are newer. For a machine in both, the memtable wins, unless the
// transaction that read the file already sees the machine's latest write (R10).
//
// It works in rounds. A round first copies the latest writes of the memtable's next machines, and
// then copies heads from the file in one transaction. A source is "cut off" when the heads copied
// from it are used up but it has more. The round ends at that point: the source's next key is
// unknown, so taking further heads from the other source could break the key order.
type headScan struct {
	reader *Reader
	prefix string
	from   []byte // the next round starts at this key
	file   fileHeads
	mem    memtableHeads
}

// scanBatch is the maximum number of heads that a round takes from each source.
var scanBatch = threshold.New("bolt.scanBatch", 1000, 1)

func newHeadScan(reader *Reader, prefix, after string) *headScan {
	s := scans.Get().(*headScan)
	s.reader, s.prefix, s.from = reader, prefix, []byte(prefix)
	if after != "" && after >= prefix {
		s.from = append([]byte(after), 0)
	}
	s.mem.keys = reader.Memtable.Keys(prefix, string(s.from))
	return s
}

// scans holds finished scans, for their buffers.
var scans = sync.Pool{New: func() any { return new(headScan) }}

// free ends the use of s, and of the heads that it has delivered.
func (s *headScan) free() {
	if cap(s.file.buf) <= layout.MaxKept {
		clear(s.file.heads[:cap(s.file.heads)])
		*s = headScan{file: s.file}
		scans.Put(s)
	}
}

// run calls fn for each head. If limit is positive, it stops after that many heads.
func (s *headScan) run(ctx context.Context, limit int, fn func(machine string, h engine.Head) error) error {
	defer s.free()
	for given := 0; limit <= 0 || given < limit; {
		if err := ctx.Err(); err != nil {
			return err
		}
		most := scanBatch
		if limit > 0 {
			most = min(most, limit-given)
		}
		if err := s.start(most); err != nil {
			return err
		}
		n, err := s.round(ctx, most, fn)
		if errors.Is(err, engine.Stop) {
			return nil
		}
		if err != nil {
			return err
		}
		given += n
		if s.ended() {
			return nil
		}
	}
	return nil
}

// start fills both sources for the next round, with at most limit heads each.
func (s *headScan) start(limit int) error {
	s.mem.start(s.reader.Memtable, s.from, limit)
	return s.reader.View(func(tx *buckets.Tx) (err error) {
		if len(s.mem.refs) > 0 {
			if s.mem.checkpointed, _, err = layout.ParseJournalState(tx); err != nil {
				return err
			}
		}
		s.file.copy(tx, s.prefix, s.from, limit, s.reader.ReadBytes)
		return nil
	})
}

// round calls fn for the heads that start has copied, and returns how many it delivered. It stops
// after limit heads, or as soon as it needs more heads from one of the sources.
func (s *headScan) round(ctx context.Context, limit int, fn func(machine string, h engine.Head) error) (given int, err error) {
	for given < limit {
		machine, h, ok, err := s.next()
		if err != nil || !ok {
			return given, err
		}
		s.from = append(append(s.from[:0], machine...), 0)
		if h.Number == 0 && h.Err == nil { // the machine was purged after its key was read
			continue
		}
		if err := ctx.Err(); err != nil {
			return given, err
		}
		if err := fn(machine, h); err != nil {
			return given, err
		}
		given++
	}
	return given, nil
}

// next returns the machine with the lowest key in either source. ok is false at the end of the
// round.
func (s *headScan) next() (machine string, h engine.Head, ok bool, err error) {
	if s.file.cutOff() || s.mem.cutOff() || s.ended() {
		return "", engine.Head{}, false, nil
	}
	// At least one source has a key. The lowest key is in one of them, or in both.
	inFile := s.file.has()
	inMem := s.mem.has()
	if inFile && inMem {
		inFile = string(s.file.key()) <= s.mem.key()
		inMem = s.mem.key() <= string(s.file.key())
	}
	if inFile {
		machine, h = s.file.take(s.reader.Keys)
	} else {
		machine = s.mem.key()
	}
	if inMem {
		memHead, newer, err := s.mem.take()
		if err != nil {
			return "", engine.Head{}, false, err
		}
		if newer {
			h = memHead
		}
	}
	return machine, h, true, nil
}

// ended reports whether both sources are exhausted.
func (s *headScan) ended() bool { return s.file.end() && s.mem.end() }

// fileHeads are heads that were copied from the file in one transaction.
type fileHeads struct {
	heads []storedKey
	at    int // the first head that is left
	buf   []byte
	more  bool // the file has heads after these
}

// storedKey is a key and the value stored under it, both in fileHeads.buf.
type storedKey struct{ key, value []byte }

// copy copies up to limit heads, starting at the key from. It stops once it has copied maxBytes.
func (f *fileHeads) copy(tx *buckets.Tx, prefix string, from []byte, limit, maxBytes int) {
	f.heads = f.heads[:0]
	f.at = 0
	f.buf = f.buf[:0]
	f.more = false
	cur := tx.Machines.Cursor()
	for k, v := cur.Seek(from); k != nil && bytes.HasPrefix(k, []byte(prefix)); k, v = cur.Next() {
		if len(f.heads) == limit || len(f.buf) >= maxBytes {
			f.more = true
			return
		}
		at := len(f.buf)
		f.buf = append(append(f.buf, k...), v...)
		f.heads = append(f.heads, storedKey{f.buf[at : at+len(k)], f.buf[at+len(k):]})
	}
}

// has reports whether any of the copied heads is left. When none is left, cutOff returns true if
// the file has more heads, and end returns true if it does not.
func (f *fileHeads) has() bool    { return f.at < len(f.heads) }
func (f *fileHeads) cutOff() bool { return !f.has() && f.more }
func (f *fileHeads) end() bool    { return !f.has() && !f.more }
func (f *fileHeads) key() []byte  { return f.heads[f.at].key }

// take returns the next head.
func (f *fileHeads) take(keys *format.Keyring) (machine string, head engine.Head) {
	stored := f.heads[f.at]
	f.at++
	machine = string(stored.key)
	h, err := layout.OpenHead(stored.value, stored.key, keys)
	head = h.Public()
	if err != nil {
		head.Err = &engine.Damage{Machine: machine, Part: "head", Why: err}
	}
	return machine, head
}

// memtableHeads supplies a headScan with the heads of the machines that were in the memtable when
// the scan started.
type memtableHeads struct {
	keys         memtable.KeySet
	machines     []string         // the keys of the round, and the next key if there is one
	refs         []memtable.Write // the latest write of each machine of the round
	at           int              // the first machine that is left
	checkpointed uint64           // the LSN up to which the file has all writes
}

// start copies the latest writes of up to limit machines, beginning at the key from.
func (m *memtableHeads) start(t *memtable.Table, from []byte, limit int) {
	m.machines = m.keys.First(string(from), limit+1)
	m.refs = t.LatestOf(m.machines[:min(limit, len(m.machines))], m.refs[:0])
	m.at = 0
}

// has reports whether any machine of the current round is left. When none is left, cutOff returns
// true if the memtable has more machines, and end returns true if it does not.
func (m *memtableHeads) has() bool    { return m.at < len(m.refs) }
func (m *memtableHeads) cutOff() bool { return !m.has() && m.at < len(m.machines) }
func (m *memtableHeads) end() bool    { return m.at == len(m.machines) }
func (m *memtableHeads) key() string  { return m.machines[m.at] }

// take consumes the next machine, and returns its head if that is newer than the file's.
func (m *memtableHeads) take() (h engine.Head, newer bool, err error) {
	ref := m.refs[m.at]
	m.at++
	if ref.LSN <= m.checkpointed {
		return engine.Head{}, false, nil
	}
	var w format.StepWrite
	if err := w.Parse(ref.Bytes); err != nil {
		return engine.Head{}, false, err
	}
	head := layout.HeadOfWrite(&w)
	return head.Public(), true, nil
}
