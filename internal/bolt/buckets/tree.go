package buckets

import (
	"bytes"
	"fmt"

	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/internal/bolt/pagecheck"
)

// A Tree is one bucket in a transaction, looked up on first use. The keys and values that it
// returns are valid until the transaction ends. A value passed to Put must not be modified until
// then. A key may be modified immediately, because bbolt copies it.
type Tree struct {
	Tx     *Tx
	Name   []byte
	Number int // index of the bucket's checksum; 0 = it has none
	b      *bbolt.Bucket
	page   uint64      // the root page, if a read transaction has looked it up without bbolt
	proven *provenLeaf // the leaf that proof.leafOf checked last; nil if there is none
}

func (t *Tree) bucket() *bbolt.Bucket {
	if t.b == nil {
		t.b = t.Tx.Bolt.Bucket(t.Name)
	}
	return t.b
}

// Root returns the root page of the bucket. It returns 0 for a small bucket that bbolt stores
// inline, in the list of buckets.
func (t *Tree) Root() uint64 {
	if t.page == 0 && t.b == nil && t.Tx.readsDirectly() {
		t.page = t.Tx.proof.rootOf(t)
	}
	if t.page != 0 || t.absent() {
		return t.page
	}
	return uint64(t.bucket().Root())
}

func (t *Tree) there() bool { return t.bucket() != nil }

// ExpectAscendingKeys declares that the keys put into the bucket in this transaction are greater
// than all existing ones. bbolt then fills its pages instead of leaving them half empty for later
// insertions.
func (t *Tree) ExpectAscendingKeys() { t.SetFill(FullPages) }

// SetFill sets the fill factor for the pages that the transaction splits or merges.
func (t *Tree) SetFill(factor float64) { t.bucket().FillPercent = factor }

// direct reports whether the bucket is read with a pageCursor instead of bbolt.
func (t *Tree) direct() bool { return t.Tx.readsDirectly() && t.Root() != 0 }

func (tx *Tx) readsDirectly() bool { return tx.proof != nil && !tx.Bolt.Writable() }

func (t *Tree) Get(key []byte) []byte {
	if t.direct() {
		c := pageCursor{t: t}
		if k, v := c.find(key); bytes.Equal(k, key) {
			return v
		}
		return nil
	}
	if t.absent() {
		return nil
	}
	t.prove(key)
	return t.bucket().Get(key)
}

// Keys returns copies of all keys. It is meant for small buckets.
func (t *Tree) Keys() (keys [][]byte) {
	cur := t.Cursor()
	for k, _ := cur.First(); k != nil; k, _ = cur.Next() {
		keys = append(keys, bytes.Clone(k))
	}
	return keys
}

// Put stores a value, replacing any existing value under the key.
func (t *Tree) Put(key, value []byte) error {
	if t.Number != 0 {
		if err := t.subtractOldValue(key); err != nil {
			return err
		}
		hash := entryHash(t.Number, key, value)
		t.Tx.Sums.Of[t.Number].add(hash)
		if t.Tx.Check.has(t.Number, key) {
			t.Tx.Checked.add(hash)
		}
	}
	t.prove(key)
	return t.bucket().Put(key, value)
}

// Remove removes the value under the key, if there is one.
func (t *Tree) Remove(key []byte) error {
	if t.Number != 0 {
		if err := t.subtractOldValue(key); err != nil {
			return err
		}
	}
	return t.removeUncounted(key)
}

// removeUncounted is like Remove, but leaves the bucket's checksum unchanged.
func (t *Tree) removeUncounted(key []byte) error {
	t.proveAround(key)
	if l := t.proven; l == nil || !l.shrunk {
		if t.Tx.shrunk == nil {
			t.Tx.shrunk = map[*Tree][][]byte{}
		}
		t.Tx.shrunk[t] = append(t.Tx.shrunk[t], bytes.Clone(key))
		if l != nil {
			l.shrunk = true
		}
	}
	return t.bucket().Delete(key)
}

// subtractOldValue subtracts the current value under key from the bucket's checksum. It is called
// before every put and remove. If a vacuum is running, it also notes the key as changed for the
// vacuum.
func (t *Tree) subtractOldValue(key []byte) error {
	if noted := t.Tx.Noted; noted != nil {
		*noted = append(*noted, string(rune(t.Number))+string(key))
	}
	if err := t.Tx.LoadSums(); err != nil {
		return err
	}
	if old := t.Get(key); old != nil {
		hash := entryHash(t.Number, key, old)
		t.Tx.Sums.Of[t.Number].remove(hash)
		if t.Tx.Check.has(t.Number, key) {
			t.Tx.Checked.remove(hash)
		}
	}
	return nil
}

// prove checks the path to a key before bbolt follows it in a write transaction.
func (t *Tree) prove(key []byte) {
	if t.Tx.proof != nil && t.Tx.Bolt.Writable() {
		t.Tx.proof.leafOf(t, key, false)
	}
}

// proveAround is like prove, and also checks the neighbors of the key's leaf.
func (t *Tree) proveAround(key []byte) {
	if t.Tx.proof != nil && t.Tx.Bolt.Writable() {
		t.Tx.proof.leafOf(t, key, true)
	}
}

// Misplaced ends the transaction with an error, because key is not where it belongs in the tree.
// See Proved.
func (t *Tree) Misplaced(key []byte) {
	err := fmt.Errorf("%w: bucket %s: key %.40x is in the wrong place", pagecheck.ErrDamaged, t.Name, key)
	panic(&unproven{PageError(err)})
}

// Fill factors for the pages that bbolt splits. bbolt's default of 0.5 wastes space here: half of a
// page stays empty if keys are added in ascending order, as machine numbers are, or if the page's
// machines are idle. The fill factor also affects removals, because bbolt merges a page with its
// neighbor when the page falls below half of the fill factor.
const (
	FullPages   = 0.95 // no keys will be inserted between the existing ones
	FullerPages = 0.9  // most keys are new, so each page is split into several
)
