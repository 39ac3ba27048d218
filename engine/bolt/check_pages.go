package bolt

import (
	"bytes"
	"sync"
	"sync/atomic"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/bolt/internal/pagecheck"
)

// proof tracks which pages are known to be valid in a file that was opened without a full check.
// Given a corrupt leaf page, bbolt may return wrong keys, or it may free pages that are still in
// use. So each page is checked once, before bbolt first reaches it. The neighbors of a leaf are
// checked with it, because bbolt reads them when it moves a cursor or merges pages.
type proof struct {
	file             *openedFile
	branches, leaves *validPages
}

// unproven is the value with which proof.around and tree.misplaced panic to report a corrupt page.
// The function proved recovers it and returns err.
type unproven struct{ err error }

func newProof(f *openedFile) *proof {
	all, _ := f.handle.space()
	pages := uint64(all / f.handle.pageSize())
	return &proof{file: f, branches: newValidPages(pages), leaves: newValidPages(pages)}
}

// validPages is a pagecheck.PageSet that is safe for concurrent use.
type validPages struct {
	end  uint64          // the number of pages at Open; this process wrote all later ones
	bits []atomic.Uint64 // one for each page before end
}

func newValidPages(end uint64) *validPages {
	return &validPages{end: end, bits: make([]atomic.Uint64, end/64+1)}
}

// Has reports whether a page is known to be valid.
func (v *validPages) Has(id uint64) bool {
	return id >= v.end || v.bits[id/64].Load()&(1<<(id%64)) != 0
}

// Add records that a page is valid.
func (v *validPages) Add(id uint64) { v.bits[id/64].Or(1 << (id % 64)) }

// around checks the pages that bbolt may read when it accesses key in the bucket t: the path to the
// key's leaf, and that leaf's neighbors. It does nothing if key is in the leaf that it checked
// last. It panics with an *unproven if a page is corrupt.
func (p *proof) around(t *tree, key []byte) {
	if l := t.proven; l != nil && bytes.Compare(key, l.Lo) >= 0 {
		if l.Hi == nil || bytes.Compare(key, l.Hi) < 0 { // key is in the leaf that was checked last
			return
		}
	}
	root := t.root()
	if root == 0 { // The bucket is inline, in a page that Open has checked.
		return
	}
	prover := provers.Get().(*pagecheck.Prover)
	defer provers.Put(prover)
	prover.File = p.file.pages(t.tx)
	prover.Map = t.tx.mapped()
	prover.Branches = p.branches
	prover.Leaves = p.leaves
	prover.Intact = intact
	leaf, err := prover.Around(root, key)
	if err != nil {
		panic(&unproven{pageError(err)})
	}
	if t.proven == nil {
		t.proven = new(pagecheck.Leaf)
	}
	*t.proven = leaf
}

// proveEnds checks the pages in which a checkpoint will store the next events and snapshots of the
// machine with the given number. A corrupt page then rejects a write before it is in the journal,
// where it would make every checkpoint fail.
func proveEnds(tx *txn, number uint64) {
	if tx.proof != nil && number != 0 {
		end := appendValueAfter(nil, number, engine.All)
		tx.events.prove(end)
		tx.snapshots.prove(end)
	}
}

var provers = sync.Pool{New: func() any { return new(pagecheck.Prover) }}

// proved calls fn with tx. If a corrupt page is found in the meantime, proved returns that as an
// ordinary error. Unlike a panic in bbolt, this leaves bbolt usable, because it happens between two
// calls of bbolt.
func proved(tx *txn, fn func(tx *txn) error) (err error) {
	defer func() {
		if v := recover(); v != nil {
			u, ok := v.(*unproven)
			if !ok {
				panic(v)
			}
			tx.unsound = true
			err = u.err
		}
	}()
	return fn(tx)
}
