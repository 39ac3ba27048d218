package journal

import "slices"

// Read copies the payload of record lsn into buf, which grows if necessary, and returns it. Read
// holds no lock while it reads the file, so a writer may overwrite the record concurrently. Read
// detects that by verifying the LSN and the checksums after copying.
//
// A checkpointed record can be read until it is overwritten. After that, Read returns
// ErrCheckpointed. A checkpoint can happen at any time, so the record may be missing from a read
// transaction that the caller has already started on the checkpointed data. In that case the caller
// must start over with a new transaction.
//
// ErrNoRecord is returned for an LSN that is not acknowledged. ErrCorrupt and errors from the file
// do not stop the journal.
func (j *Journal) Read(lsn uint64, buf []byte) ([]byte, error) {
	j.mu.Lock()
	last := j.last
	s := j.slots[lsn%uint64(len(j.slots))]
	j.mu.Unlock()
	if lsn == 0 || lsn > last {
		return nil, ErrNoRecord
	}
	p := Place{LSN: lsn, Offset: j.ring.base + int64(s.block)*Align, Length: int(s.length)}
	n := laid(p.Length)
	buf = slices.Grow(buf[:0], n)[:n]
	if err := j.ring.read(j.file, buf, p); err != nil {
		j.mu.Lock()
		defer j.mu.Unlock()
		if lsn <= j.checkpointed {
			return nil, ErrCheckpointed
		}
		return nil, err
	}
	// Move the payload to the front, so that the caller can reuse the entire buffer in the next
	// call.
	return gather(buf, buf, p.Length), nil
}
