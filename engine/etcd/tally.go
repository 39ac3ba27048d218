package etcd

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/liap-tui/savepoint/engine"
)

// tally holds the number of machines for each combination of kind, schema version, phase and
// deleted flag. The Machines field of its keys is 0.
type tally map[engine.Count]int64

// tallies are the machine counts of a shard, split over eight etcd keys. tallyOf assigns all phases
// of one kind and schema version to the same tally.
type tallies [8]tally

// namedPhases is the maximum number of phases that are counted separately for one kind and schema
// version. Further phases are counted together as engine.OtherPhases.
const namedPhases = 256

// tallyOf returns the index of the tally in which a machine is counted.
func tallyOf(c engine.Count) int {
	return int((c.Schema*0x9E3779B97F4A7C15 + uint64(c.Kind)*0xC2B2AE3D27D4EB4F) >> 61)
}

// counted returns the key of t under which to count a machine that c describes. That is c itself,
// unless c has a new phase and the limit namedPhases is reached. In that case the phase is replaced
// by OtherPhases.
func (t tally) counted(c engine.Count) engine.Count {
	if _, named := t[c]; named {
		return c
	}
	phases := 0
	for o := range t {
		if o.Kind == c.Kind && o.Schema == c.Schema {
			phases++
		}
	}
	if phases >= namedPhases {
		c.Phase = engine.OtherPhases
	}
	return c
}

func (t tally) encode(i int) string {
	var b []byte
	for _, c := range slices.SortedFunc(maps.Keys(t), engine.Count.Compare) {
		deleted := uint64(0)
		if c.Deleted {
			deleted = 1
		}
		for _, n := range []uint64{uint64(c.Kind), c.Schema, deleted, uint64(t[c])} {
			b = binary.AppendUvarint(b, n)
		}
		b = appendBytes(b, c.Phase)
	}
	return seal(countKey+string(rune(i)), b)
}

func decodeTally(i int, value []byte) (tally, error) {
	body, err := unseal(countKey+string(rune(i)), value)
	if err != nil {
		return nil, fmt.Errorf("%w: cannot decode the machine counts that are stored in etcd: %w", engine.ErrCorrupt, err)
	}
	t := tally{}
	for f := (fields{rest: body}); f.more(); {
		c := engine.Count{Kind: uint32(f.number()), Schema: f.number(), Deleted: f.number() == 1}
		n := int64(f.number())
		c.Phase = string(f.bytes())
		if f.wrong {
			return nil, errForm
		}
		t[c] = n
	}
	return t, nil
}

// decodeTallies decodes the response to a read of all tallies.
func decodeTallies(answer *etcdserverpb.ResponseOp) (all tallies, err error) {
	for _, kv := range answer.GetResponseRange().Kvs {
		i := int(kv.Key[len(kv.Key)-1])
		if i >= len(all) {
			return all, fmt.Errorf("%w: cannot decode the machine counts that are stored in etcd: %w", engine.ErrCorrupt, errForm)
		}
		if all[i], err = decodeTally(i, kv.Value); err != nil {
			return all, err
		}
	}
	return all, nil
}

// list returns the counts, sorted.
func (t *tallies) list() []engine.Count {
	out := []engine.Count{}
	for _, some := range t {
		for c, n := range some {
			c.Machines = n
			out = append(out, c)
		}
	}
	slices.SortFunc(out, engine.Count.Compare)
	return out
}
