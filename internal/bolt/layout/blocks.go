package layout

import (
	"bytes"
	"fmt"

	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// BlockFill is the target size of a block after compression.
const BlockFill = format.LongestValue - format.HeaderLen - 20

// A BlockReader reads entire blocks of events. Its results are valid until its next use. It copies
// uncompressed blocks, so they do not depend on the transaction.
type BlockReader struct {
	joiner  format.Joiner
	scratch []byte
}

// StoredBlock is a block and the header of its value.
type StoredBlock struct {
	format.Block
	Header format.Header
}

// Read reads and checks the block stored under a machine number and seq.
func (r *BlockReader) Read(tx *buckets.Tx, number, seq uint64) (b StoredBlock, err error) {
	var payload []byte
	if b.Header, payload, err = JoinPieces(&tx.Events, &r.joiner, number, seq, MaxValue); err != nil {
		return b, err
	}
	if b.Header.Type != format.TypeBlock || b.Header.Number != number || b.Header.Seq != seq {
		return b, fmt.Errorf("value is not the expected block of events: its header has type %s, seq %d, machine number %d", b.Header.Type, b.Header.Seq, b.Header.Number)
	}
	if b.Header.Codec == format.Raw {
		r.scratch = append(r.scratch[:0], payload...)
		payload = r.scratch
	} else if payload, r.scratch, err = format.Decode(r.scratch, b.Header.Codec, payload, b.Header.Raw); err != nil {
		return b, err
	}
	b.Block, err = format.ParseBlock(payload, seq)
	return b, err
}

// ReadOwned is like Read, but the returned block stays valid after later calls.
func (r *BlockReader) ReadOwned(tx *buckets.Tx, number, seq uint64) (StoredBlock, error) {
	r.scratch = nil
	b, err := r.Read(tx, number, seq)
	r.scratch = nil
	return b, err
}

// JoinPieces reads the value stored under a machine number and seq. A long value is stored in
// several pieces, which JoinPieces concatenates. The payload that it returns may still be
// compressed, and is valid until j is used again or the transaction ends.
func JoinPieces(t *buckets.Tree, j *format.Joiner, number, seq uint64, limit int) (format.Header, []byte, error) {
	j.Reset()
	j.Keys = t.Tx.Keys
	end := buckets.AppendValueAfter(nil, number, seq)
	cur := t.Cursor()
	for k, v := cur.Seek(buckets.AppendValueKey(nil, number, seq)); k != nil && bytes.Compare(k, end) < 0; k, v = cur.Next() {
		_, _, piece, ok := buckets.SplitValueKey(k)
		if !ok {
			continue
		}
		if err := j.Add(piece, v, limit); err != nil {
			return format.Header{}, nil, err
		}
	}
	return j.Whole()
}
