package layout

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// The history bucket holds the eras (see [engine.Era]), keyed by ascending numbers. Each value
// contains the era's ID and the last position assigned before the era.
const (
	MaxEras = 1000 // the number of eras that are kept
	EraLen  = 16
)

// BeginEra stores a new era that starts after position last, and returns all eras. It keeps only
// the latest MaxEras.
//
// The new era replaces any eras at the end of the list in which no position was assigned.
// Otherwise, opening a file many times without writing would evict the eras that feed readers need
// to validate their saved positions.
func BeginEra(tx *buckets.Tx, last uint64) ([]engine.Era, error) {
	return BeginEraWith(tx, last, format.AppendNoFields(nil))
}

// BeginEraWith is like BeginEra, and stores a list of fields in the new era.
func BeginEraWith(tx *buckets.Tx, last uint64, fields []byte) ([]engine.Era, error) {
	number := uint64(1)
	var old [][]byte
	cur := tx.History.Cursor()
	for k, v := cur.Last(); k != nil; k, v = cur.Prev() {
		if era, err := ParseEra(k, v); err != nil || era.After < last {
			if len(k) == 8 {
				number = binary.BigEndian.Uint64(k) + 1
			}
			break
		}
		old = append(old, slices.Clone(k))
	}
	for k, _ := cur.First(); k != nil; k, _ = cur.Next() {
		recent := len(k) == 8 && binary.BigEndian.Uint64(k)+MaxEras > number
		if recent {
			break
		}
		old = append(old, slices.Clone(k))
	}
	for _, k := range old {
		if err := tx.History.Remove(k); err != nil {
			return nil, err
		}
	}
	b := make([]byte, 8) // the ID
	rand.Read(b)         // never fails
	b = append(binary.BigEndian.AppendUint64(b, last), fields...)
	h := format.Header{Type: format.TypeEra, Number: number, Raw: uint32(len(b))}
	if err := tx.History.Put(binary.BigEndian.AppendUint64(nil, number), format.AppendValue(nil, &h, b, nil)); err != nil {
		return nil, err
	}
	return ReadEras(tx), nil
}

// ReadEras reads the eras, oldest first. It skips corrupt eras, whose positions are then treated
// as belonging to another file.
func ReadEras(tx *buckets.Tx) (eras []engine.Era) {
	cur := tx.History.Cursor()
	for k, v := cur.First(); k != nil; k, v = cur.Next() {
		if era, err := ParseEra(k, v); err == nil {
			eras = append(eras, era)
		}
	}
	return eras
}

func ParseEra(k, v []byte) (era engine.Era, err error) {
	h, payload, err := format.ParseValue(v, LongestMeta)
	if err != nil {
		return era, err
	}
	isEra := h.Type == format.TypeEra && len(payload) >= EraLen
	matchesKey := len(k) == 8 && h.Number == binary.BigEndian.Uint64(k)
	if !isEra || !matchesKey {
		return era, fmt.Errorf("value is a %s of %d bytes under key %x, not an era (an entry in the file's timeline)", h.Type, len(payload), k)
	}
	if err := format.SkipFields(payload[EraLen:]); err != nil {
		return era, err
	}
	return engine.Era{ID: binary.BigEndian.Uint64(payload), After: binary.BigEndian.Uint64(payload[8:])}, nil
}
