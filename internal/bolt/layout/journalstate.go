package layout

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/journal"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// JournalStateLen is the length of the fixed part of the stored journal state: the checkpointed LSN
// (8 bytes, big-endian) and the salt (8 bytes).
const JournalStateLen = 16

// ParseJournalState returns the checkpointed LSN and the salt, both zero if the file
// never had a journal.
func ParseJournalState(tx *buckets.Tx) (checkpointed uint64, salt journal.Salt, err error) {
	b := tx.Counters.Get(buckets.JournalStateKey)
	if b == nil {
		if _, there := tx.JournalRoot(); there {
			return 0, salt, errors.New("it is missing")
		}
		return 0, salt, nil
	}
	h, payload, err := format.ParseValue(b, LongestMeta)
	if err != nil {
		return 0, salt, err
	}
	if h.Type != format.TypeJournal || len(payload) < JournalStateLen {
		return 0, salt, fmt.Errorf("value is a %s of %d bytes, not the journal's state", h.Type, len(payload))
	}
	fields, err := format.Field(payload[JournalStateLen:], fieldAhead, fieldOlderSalt)
	if err != nil {
		return 0, salt, err
	}
	salt.Own = [8]byte(payload[8:JournalStateLen])
	if len(fields) == aheadLen+olderSaltLen {
		older := fields[aheadLen:]
		salt.Older = [8]byte(older)
		salt.Until = binary.BigEndian.Uint64(older[8:])
	}
	return binary.BigEndian.Uint64(payload), salt, nil
}

// PutJournalState stores the checkpointed LSN and the salt. If the buckets already contain part of
// a group after that LSN, use PutJournalStateAhead instead.
func PutJournalState(tx *buckets.Tx, checkpointed uint64, salt journal.Salt) error {
	return PutJournalStateAhead(tx, checkpointed, salt, Ahead{})
}

func PutJournalStateAhead(tx *buckets.Tx, checkpointed uint64, salt journal.Salt, a Ahead) error {
	b := append(binary.BigEndian.AppendUint64(nil, checkpointed), salt.Own[:]...)
	if salt.Until > checkpointed {
		older := binary.BigEndian.AppendUint64(append(a.numbers(), salt.Older[:]...), salt.Until)
		b = format.AppendField(b, fieldOlderSalt, older)
	} else {
		b = a.append(b)
	}
	h := format.Header{Type: format.TypeJournal, Raw: uint32(len(b))}
	return tx.Counters.Put(buckets.JournalStateKey, format.AppendValue(nil, &h, b, nil))
}

// Ahead records the progress of an unfinished checkpoint that is stored in parts. For the machines
// with numbers up to number, the buckets already contain the events and new snapshots of all groups
// up to lsn. The heads and the index do not refer to that data yet, so readers still get it from
// the memtable.
type Ahead struct{ LSN, Number uint64 }

const (
	// The tags and lengths of the optional fields in the stored journal state, which has at most
	// one of these fields. fieldAhead contains the lsn and number of an ahead. fieldOlderSalt
	// contains the same, followed by the salt of the older journal records and the LSN of the last
	// record with that salt. All numbers are 8 bytes, big-endian.
	fieldAhead     = 6
	fieldOlderSalt = 8
	aheadLen       = 16
	olderSaltLen   = 16
)

// append appends a to b, encoded as the optional fields of a journal state.
func (a Ahead) append(b []byte) []byte {
	if a.LSN == 0 {
		return format.AppendNoFields(b)
	}
	return format.AppendField(b, fieldAhead, a.numbers())
}

func (a Ahead) numbers() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, a.LSN), a.Number)
}

// ParseAhead returns the progress of an unfinished checkpoint, as stored in the file's journal
// state. The caller must have validated that state with ParseJournalState.
func ParseAhead(tx *buckets.Tx) (a Ahead, err error) {
	stored := tx.Counters.Get(buckets.JournalStateKey)
	if stored == nil {
		return a, nil
	}
	_, payload, err := format.ParseValue(stored, LongestMeta)
	if err != nil {
		return a, err
	}
	return AheadIn(payload)
}

// AheadIn is like ParseAhead, but takes the payload of the journal state, which must be at least
// JournalStateLen bytes long.
func AheadIn(payload []byte) (a Ahead, err error) {
	b, err := format.Field(payload[JournalStateLen:], fieldAhead, fieldOlderSalt)
	if err != nil || b == nil {
		return a, err
	}
	if len(b) != aheadLen && len(b) != aheadLen+olderSaltLen {
		return a, fmt.Errorf("the saved progress of an unfinished checkpoint has an invalid length of %d bytes", len(b))
	}
	return Ahead{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])}, nil
}
