package layout

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Counts holds the number of machines for each combination of kind, schema version, phase and
// deleted flag. This file calls such a combination a group. Its map key is an engine.Count whose
// Machines field is 0. The counts are stored in the same transactions as the heads. A machine with
// a corrupt head is counted under kind 0.
//
// An application may use any number of phases, so each schema version is limited to maxPhases+1
// counts. Once the limit is reached, new phases share one count, under engine.OtherPhases. Until
// that shared count drops to zero, no separate count is added or removed. The machines of one phase
// are therefore never split between a separate count and the shared one.
type Counts map[engine.Count]int64

const (
	maxPhases    = 1000
	longestPhase = 255 // a longer phase is counted under engine.OtherPhases
)

func (c Counts) Add(change Counts) {
	for g, n := range change {
		if n != 0 {
			c.addGroup(g, n)
		}
	}
}

func (c Counts) addGroup(g engine.Count, n int64) {
	others := othersOf(g)
	_, crowded := c[others]
	have, counted := c[g]
	shared := g == others || len(g.Phase) > longestPhase
	if !shared && !counted { // a new phase
		shared = crowded || c.full(g)
	}
	switch {
	case shared:
		c[others] += n
		if c[others] == 0 {
			delete(c, others)
			maps.DeleteFunc(c, func(o engine.Count, n int64) bool { return n == 0 && othersOf(o) == others })
		}
	case have+n == 0 && !crowded:
		delete(c, g)
	default:
		c[g] = have + n
	}
}

// full reports whether c already has counts for maxPhases phases with the kind and schema version
// of g, which is the limit.
func (c Counts) full(g engine.Count) bool {
	if len(c) < maxPhases {
		return false
	}
	n := 0
	for o := range c {
		if o.Kind == g.Kind && o.Schema == g.Schema {
			n++
		}
	}
	return n >= maxPhases
}

// othersOf returns the key of the shared count, engine.OtherPhases, for the kind and schema version
// of g.
func othersOf(g engine.Count) engine.Count {
	return engine.Count{Kind: g.Kind, Schema: g.Schema, Phase: engine.OtherPhases}
}

// total returns the number of heads; ok is false if a count is below zero.
func (c Counts) total() (n int64, ok bool) {
	ok = true
	for _, m := range c {
		n += m
		ok = ok && m >= 0
	}
	return n, ok
}

// PutCounts stores the counts in sorted order. Each group is encoded in big-endian byte order as
// the kind (4 bytes), the schema version (8), a deleted flag (1), the number of heads (8), the
// length of the phase (1) and the phase.
func PutCounts(tx *buckets.Tx, c Counts) error {
	var b []byte
	for _, g := range slices.SortedFunc(maps.Keys(c), engine.Count.Compare) {
		b = binary.BigEndian.AppendUint32(b, g.Kind)
		b = binary.BigEndian.AppendUint64(b, g.Schema)
		deleted := byte(0)
		if g.Deleted {
			deleted = 1
		}
		b = binary.BigEndian.AppendUint64(append(b, deleted), uint64(c[g]))
		b = append(append(b, byte(len(g.Phase))), g.Phase...)
	}
	return tx.Counters.Put(buckets.CountsKey, tx.Cipher().AppendValue(nil, format.Header{Type: format.TypeCounts, Raw: uint32(len(b))}, b, nil))
}

const (
	headCountLen = 22       // without the phase
	longestCount = 64 << 20 // maximum size of the stored counts that ReadCounts accepts
)

func ReadCounts(tx *buckets.Tx) (Counts, error) {
	b := tx.Counters.Get(buckets.CountsKey)
	if b == nil {
		return nil, fmt.Errorf("the machine counts are missing")
	}
	h, payload, err := format.ParseSealed(b, longestCount)
	if err == nil {
		payload, _, err = tx.Keys.Open(nil, &h, payload)
	}
	if err != nil {
		return nil, err
	}
	if h.Type != format.TypeCounts {
		return nil, fmt.Errorf("value is a %s, not the machine counts", h.Type)
	}
	c := Counts{}
	for len(payload) > 0 {
		if len(payload) < headCountLen || len(payload) < headCountLen+int(payload[headCountLen-1]) {
			return nil, fmt.Errorf("the machine counts are truncated")
		}
		end := headCountLen + int(payload[headCountLen-1])
		g := engine.Count{Kind: binary.BigEndian.Uint32(payload), Schema: binary.BigEndian.Uint64(payload[4:]),
			Phase: string(payload[headCountLen:end]), Deleted: payload[12] == 1}
		c[g] = int64(binary.BigEndian.Uint64(payload[13:]))
		payload = payload[end:]
	}
	return c, nil
}

// LoadOrRecountHeads reads the stored counts and returns them with change added. If the stored
// counts are corrupt, or the result does not add up to machines, it counts all heads again instead.
func LoadOrRecountHeads(tx *buckets.Tx, change Counts, machines uint64) Counts {
	c, err := ReadCounts(tx)
	if err == nil {
		c.Add(change)
	}
	n, ok := c.total()
	addsUp := ok && uint64(n) == machines
	if err != nil || !addsUp {
		return RecountHeads(tx)
	}
	return c
}

// RecountHeads counts all heads.
func RecountHeads(tx *buckets.Tx) Counts {
	c := Counts{}
	names := PhaseNames{}
	cur := tx.Machines.Cursor()
	for k, v := cur.First(); k != nil; k, v = cur.Next() {
		h, err := OpenHead(v, k, tx.Keys)
		if err != nil {
			h = Head{}
		}
		names.Set(&h, h.Bytes)
		c.addGroup(h.Group(), 1)
	}
	return c
}

// PhaseNames interns recently read phases, so that the heads of many machines can share one string.
type PhaseNames map[string]string

// Set sets h.phase and h.deleted by decoding b, which is the Write.Head that is stored in the head.
func (p PhaseNames) Set(h *Head, b []byte) {
	phase, deleted, _ := record.PeekPhase(b)
	h.deleted = deleted
	if h.phase == string(phase) {
		return
	}
	name, ok := p[string(phase)]
	if !ok {
		if len(p) >= maxPhases {
			clear(p)
		}
		name = string(phase)
		p[name] = name
	}
	h.phase = name
}
