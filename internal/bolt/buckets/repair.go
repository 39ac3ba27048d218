package buckets

import "bytes"

// RepairKeys repairs corrupt bucket keys of heads, blocks and snapshots. If an intact value shows
// that it belongs under a different key (see KeyFromValue), RepairKeys moves it there, unless that
// key is in use. It returns the number of values moved. The bucket checksums must be recomputed
// afterwards.
func RepairKeys(tx *Tx) (repairedKeys int, err error) {
	for _, t := range []*Tree{&tx.Machines, &tx.Events, &tx.Snapshots} {
		type move struct{ from, to []byte }
		var moves []move
		cur := t.Cursor()
		for k, v := cur.First(); k != nil; k, v = cur.Next() {
			if !Intact(v) {
				continue
			}
			if to := KeyFromValue(t.Number, k, v); !bytes.Equal(k, to) {
				moves = append(moves, move{bytes.Clone(k), to})
			}
		}
		for _, m := range moves {
			if t.Get(m.to) != nil {
				continue
			}
			v := bytes.Clone(t.Get(m.from))
			if err := t.removeUncounted(m.from); err != nil {
				return repairedKeys, err
			}
			if err := t.bucket().Put(m.to, v); err != nil {
				return repairedKeys, err
			}
			repairedKeys++
		}
	}
	return repairedKeys, nil
}
