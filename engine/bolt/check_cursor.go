package bolt

import "github.com/liap-tui/savepoint/internal/bolt/pagecheck"

// pageCursor moves like a bbolt cursor, in a read transaction. It checks the path from the root to
// each leaf that it enters.
type pageCursor struct {
	t  *tree
	at pagecheck.Place
}

// find moves to the first key of key's leaf that is not below key, and returns nil if there is none.
func (c *pageCursor) find(key []byte) (k, v []byte) {
	c.search(key, false)
	return c.moveTo(c.at.Index)
}

// search is like find. If onward is set, it continues in the next leaf if key's leaf has no such key.
func (c *pageCursor) search(key []byte, onward bool) {
	c.t.tx.proof.check(c.t.tx, func(prover *pagecheck.Prover) error {
		at, err := prover.Find(c.t.root(), key)
		if err != nil {
			return err
		}
		c.at = *at
		if onward && at.Index == at.Count && at.Hi != nil {
			return prover.Step(&c.at, 1)
		}
		return nil
	})
}

// leave moves from the key at one end of the leaf to the previous (if by is -1) or next leaf.
func (c *pageCursor) leave(by int) (k, v []byte) {
	key, _ := c.at.Entry(c.at.Index)
	c.t.tx.proof.check(c.t.tx, func(prover *pagecheck.Prover) error {
		if _, err := prover.Find(c.t.root(), key); err != nil {
			return err
		}
		return prover.Step(&c.at, by)
	})
	return c.moveTo(c.at.Index)
}

func (c *pageCursor) moveTo(i int) (k, v []byte) {
	c.at.Index = i
	return c.at.Entry(i)
}

func (c *pageCursor) Seek(key []byte) (k, v []byte) {
	sameLeaf := c.at.ID != 0 && c.at.Covers(key) && !c.at.Follows(key) && !c.at.Precedes(key)
	if !sameLeaf || c.at.Seek(key) != nil {
		c.search(key, true)
	}
	return c.moveTo(c.at.Index)
}

func (c *pageCursor) Next() (k, v []byte) {
	switch {
	case c.at.Index+1 < c.at.Count:
		return c.moveTo(c.at.Index + 1)
	case c.at.Hi != nil:
		return c.leave(1)
	}
	return nil, nil
}

func (c *pageCursor) Prev() (k, v []byte) {
	switch {
	case c.at.Index > 0:
		return c.moveTo(c.at.Index - 1)
	case c.at.Lo != nil:
		return c.leave(-1)
	}
	return nil, nil
}

func (c *pageCursor) Last() (k, v []byte) {
	c.search(afterAll, false)
	return c.moveTo(max(0, c.at.Count-1))
}
