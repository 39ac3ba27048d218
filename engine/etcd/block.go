package etcd

import (
	"encoding/binary"
	"iter"
)

// event is one stored record of a machine, with its seq and position.
type event struct {
	seq, pos uint64
	bytes    []byte
}

// blockBytes limits the size of the events in a block, which is an etcd value that holds
// consecutive events of one machine. The events that a transaction adds to a machine form one block
// if they fit. A write then touches only two keys: the block and the head.
const blockBytes = 128 << 10

// blocks splits the events of the machine with the given number into blocks. For each block, it
// yields the seq of its last event and the encoded value.
func blocks(number uint64, events []event) iter.Seq2[uint64, string] {
	return func(yield func(uint64, string) bool) {
		for len(events) > 0 {
			n, size := 1, len(events[0].bytes)
			for n < len(events) && size+len(events[n].bytes) <= blockBytes {
				size += len(events[n].bytes)
				n++
			}
			last := events[n-1].seq
			if !yield(last, encodeBlock(number, events[:n], size)) {
				return
			}
			events = events[n:]
		}
	}
}

func encodeBlock(number uint64, events []event, size int) string {
	b := make([]byte, 0, size+12*len(events)+16)
	var seq, pos uint64
	for i := range events {
		ev := &events[i]
		b = binary.AppendUvarint(b, ev.seq-seq)
		b = binary.AppendUvarint(b, ev.pos-pos)
		b = appendBytes(b, ev.bytes)
		seq, pos = ev.seq, ev.pos
	}
	return seal(of(eventKey, number, seq), b)
}

// decodeBlock decodes the block whose key has the given machine number and last seq. It returns at
// least one event, or an error. The events share memory with value.
func decodeBlock(number, last uint64, value []byte) ([]event, error) {
	body, err := unseal(of(eventKey, number, last), value)
	if err != nil {
		return nil, err
	}
	var events []event
	var at event
	for f := (fields{rest: body}); f.more(); {
		at = event{at.seq + f.number(), at.pos + f.number(), f.bytes()}
		if f.wrong {
			return nil, errForm
		}
		events = append(events, at)
	}
	if len(events) == 0 {
		return nil, errForm
	}
	return events, nil
}
