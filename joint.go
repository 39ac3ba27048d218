package savepoint

import (
	"slices"

	"github.com/liap-tui/savepoint/internal/record"
)

// markJoint sets Meta.Joint in the records of a transaction, if it writes to several machines.
func markJoint(drafts []*draft) error {
	writes := func(d *draft) bool { return d.seq > d.m.seq }
	if first := slices.IndexFunc(drafts, writes); first < 0 || !slices.ContainsFunc(drafts[first+1:], writes) {
		return nil
	}
	for _, d := range drafts {
		if !writes(d) || !d.m.kind.strategy.keepsEvents() {
			continue
		}
		if err := d.markJoint(); err != nil {
			return d.errorf("write to", err)
		}
	}
	return nil
}

// markJoint encodes the draft's records again, since they were made before it was known that the
// transaction writes to another machine. That changes the digests in the head and the snapshots.
func (d *draft) markJoint() error {
	digest, grown := d.m.h.Digest, uint64(0)
	migration := len(d.made.records) - len(d.made.events) // It is stored in a step of its own.
	snaps := d.snaps.made
	var env record.Envelope
	for i, b := range d.made.records {
		if i < migration {
			digest = digest.Next(b)
			continue
		}
		if err := env.Parse(b, &env); err != nil {
			return err
		}
		if env.Joint = true; d.m.kind.erasable {
			env.Salt = newSalt()
		}
		marked := d.appendScratch(env.Append)
		d.made.records[i], d.made.events[i-migration].Bytes = marked, marked
		digest, grown = digest.Next(marked), grown+uint64(len(marked)-len(b))
		for seq := d.m.seq + uint64(i) + 1; len(snaps) > 0 && snaps[0].Seq <= seq; snaps = snaps[1:] {
			if snaps[0].Seq < seq {
				continue
			}
			var s record.Snapshot
			if err := s.Parse(snaps[0].Bytes, d.m.key); err != nil {
				return err
			}
			s.Digest, s.Bytes = digest, s.Bytes+grown
			snaps[0].Bytes = s.Append(nil, d.m.key)
		}
	}
	d.h.Digest, d.h.Bytes, d.made.size = digest, d.h.Bytes+grown, d.made.size+int64(grown)
	return nil
}
