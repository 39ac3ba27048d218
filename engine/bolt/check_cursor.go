package bolt

import "github.com/liap-tui/savepoint/engine/bolt/internal/pagecheck"

// pageCursor moves like a bbolt cursor, in a read transaction. It reaches each leaf from the root,
// by a key that is beyond the previous leaf, so it cannot go in a circle.
type pageCursor struct {
	t  *tree
	at pagecheck.Place
}

// find moves to the first key of key's leaf that is not below key, and returns nil if there is none.
// If below is set, it moves to the last key of the leaf that ends at key.
func (c *pageCursor) find(key []byte, below bool) (k, v []byte) {
	sameLeaf := !below && c.at.ID != 0 && c.at.Covers(key)
	if sameLeaf && c.at.Seek(key) == nil && c.at.Index > 0 { // At the leaf's start, Find may have to check the previous one.
		return c.moveTo(c.at.Index)
	}
	c.t.tx.proof.check(c.t.tx, func(prover *pagecheck.Prover) error {
		at, err := prover.Find(c.t.root(), key, below)
		if err == nil {
			c.at = *at
		}
		return err
	})
	if below {
		return c.moveTo(max(0, c.at.Count-1))
	}
	return c.moveTo(c.at.Index)
}

func (c *pageCursor) moveTo(i int) (k, v []byte) {
	c.at.Index = i
	return c.at.Entry(i)
}

func (c *pageCursor) Seek(key []byte) (k, v []byte) {
	k, v = c.find(key, false)
	for k == nil && c.at.Hi != nil {
		k, v = c.find(c.at.Hi, false)
	}
	return k, v
}

func (c *pageCursor) Next() (k, v []byte) {
	switch {
	case c.at.Index+1 < c.at.Count:
		return c.moveTo(c.at.Index + 1)
	case c.at.Hi != nil:
		return c.Seek(c.at.Hi)
	}
	return nil, nil
}

func (c *pageCursor) Prev() (k, v []byte) {
	switch {
	case c.at.Index > 0:
		return c.moveTo(c.at.Index - 1)
	case c.at.Lo != nil:
		return c.find(c.at.Lo, true)
	}
	return nil, nil
}

func (c *pageCursor) Last() (k, v []byte) { return c.find(afterAll, true) }
