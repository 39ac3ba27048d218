package buckets

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/pagecheck"
	"github.com/liap-tui/savepoint/internal/errs"
)

// proof checks the pages of a file as they are reached. Given a corrupt page, bbolt may return wrong
// keys, or free pages that are still in use. Given a wrong page number, it may recurse until the
// stack overflows, which ends the process.
//
// The content of a page is checked once, unless Open has done so. Its place in the tree is checked
// each time, because a page can become corrupt while the file is open. A read transaction takes its
// keys from the leaf that this check ends at, so that it need not search again; see pageCursor. A
// write transaction must use bbolt, which also reads the neighbors of a page when it moves a cursor
// or merges pages, so those are checked first.
type proof struct {
	branches, leaves *validPages
}

// unproven is the value with which proof.check and Tree.Misplaced panic to report a corrupt page.
// The function proved recovers it and returns err.
type unproven struct{ err error }

// CheckPages makes all later transactions check the pages that they reach; see proof. whole reports
// whether Open has checked the content of all pages.
func (h *Handle) CheckPages(whole bool) {
	var pages uint64
	if !whole {
		all, _ := h.Space()
		pages = uint64(all / h.PageSize())
	}
	h.proof = &proof{branches: newValidPages(pages), leaves: newValidPages(pages)}
}

// validPages is a pagecheck.PageSet that is safe for concurrent use.
type validPages struct {
	end  uint64          // Open has checked the pages from here on, or this process wrote them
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

// allValid is the set of all pages.
var allValid = newValidPages(0)

// check calls fn with a Prover for the pages of tx. It panics with an *unproven if fn fails.
func (p *proof) check(tx *Tx, fn func(*pagecheck.Prover) error) {
	prover := provers.Get().(*pagecheck.Prover)
	prover.File = tx.Pages()
	prover.Map = tx.Mapped()
	prover.Branches = p.branches
	prover.Leaves = p.leaves
	prover.Intact = Intact
	err := fn(prover)
	provers.Put(prover)
	if err != nil {
		panic(&unproven{PageError(err)})
	}
}

// provenLeaf is a leaf whose path has been checked in the current transaction.
type provenLeaf struct {
	pagecheck.Node
	neighbors bool // they have been checked too
	next      bool // at least the next leaf has been checked
	shrunk    bool // Tx.shrunk has one of its keys
}

// proves reports whether a search for key needs no further check.
func (l *provenLeaf) proves(key []byte, neighbors bool) bool {
	switch {
	case l == nil || !l.Covers(key):
		return false
	case neighbors || l.neighbors:
		return l.neighbors
	}
	return !l.Follows(key) && (l.next || !l.Precedes(key))
}

// leafOf checks the path to the leaf of key in the bucket t, and that leaf's neighbors if asked to.
// It does nothing if its last call has checked the same pages.
func (p *proof) leafOf(t *Tree, key []byte, neighbors bool) {
	if t.proven.proves(key, neighbors) {
		return
	}
	root := t.Root()
	if root == 0 { // The bucket is inline; see proveList.
		return
	}
	p.check(t.Tx, func(prover *pagecheck.Prover) error {
		at, err := prover.Find(root, key)
		if err == nil && neighbors {
			err = prover.Neighbors()
		}
		if err == nil {
			t.proven = &provenLeaf{Node: at.Node, neighbors: neighbors, next: at.Index == at.Count}
		}
		return err
	})
}

// proveMerges checks the pages that bbolt may merge when it commits the removals of tx.
func (p *proof) proveMerges(tx *Tx) {
	for t, keys := range tx.shrunk {
		if t.Root() != 0 {
			slices.SortFunc(keys, bytes.Compare)
			p.check(tx, func(prover *pagecheck.Prover) error { return prover.Merges(t.Root(), keys) })
		}
	}
}

// proveList checks the pointers in the list of buckets, in which bbolt searches for every bucket.
func (p *proof) proveList(tx *Tx) {
	p.check(tx, func(prover *pagecheck.Prover) error {
		prover.Leaves = allValid // Open has checked the content of the list.
		return prover.List(tx.ListRoot())
	})
}

// rootOf returns the root page of t, or 0 if the bucket is inline or missing. Unlike bbolt, it
// allocates nothing, which makes up for the checks of a short transaction.
func (p *proof) rootOf(t *Tree) (root uint64) {
	p.check(t.Tx, func(prover *pagecheck.Prover) error {
		prover.Leaves = allValid
		at, err := prover.Find(t.Tx.ListRoot(), t.Name)
		if err != nil {
			return err
		}
		if name, v := at.Entry(at.Index); bytes.Equal(name, t.Name) && len(v) >= 8 {
			root = binary.NativeEndian.Uint64(v)
		}
		return nil
	})
	return root
}

// ProveEnds checks the pages in which a checkpoint will store the next events and snapshots of the
// machine with the given number. A corrupt page then rejects a write before it is in the journal,
// where it would make every checkpoint fail. It does not check the copies of the bases, because a
// corrupt page among them would then reject moves that never need it. Such a page stops writing at
// the first checkpoint that stores or drops a base in it.
func ProveEnds(tx *Tx, number uint64) {
	if tx.proof.leaves.end > 0 && number != 0 {
		end := AppendValueAfter(nil, number, engine.All)
		for _, t := range []*Tree{&tx.Events, &tx.Snapshots} {
			tx.proof.leafOf(t, end, true)
			if l := t.proven; l != nil && l.Precedes(end) {
				tx.proof.leafOf(t, l.Hi, true) // The checkpoint's cursor stops in the next leaf.
			}
		}
	}
}

var provers = sync.Pool{New: func() any { return new(pagecheck.Prover) }}

// Proved calls fn with tx. If a corrupt page is found in the meantime, proved returns that as an
// ordinary error. Unlike a panic in bbolt, this leaves bbolt usable, because it happens between two
// calls of bbolt.
func Proved(tx *Tx, fn func(tx *Tx) error) (err error) {
	defer func() {
		if v := recover(); v != nil {
			u, ok := v.(*unproven)
			if !ok {
				panic(v)
			}
			tx.Unsound = true
			err = u.err
		}
	}()
	if tx.proof != nil {
		tx.proof.proveList(tx)
	}
	return fn(tx)
}

// DespiteCorruption calls read, and abandons it at a corrupt bbolt page. The transaction continues,
// because its own writes may not need that page. A scrub reports it.
func DespiteCorruption(tx *Tx, read func()) {
	unsound := tx.Unsound
	_ = Proved(tx, func(*Tx) error {
		read()
		return nil
	})
	tx.Unsound = unsound
}

// PageError adds advice for the operator to an error about corrupt pages.
func PageError(err error) error {
	if !errors.Is(err, pagecheck.ErrDamaged) {
		return err // the file could not be read
	}
	return fmt.Errorf("%w: %w: no data was changed; %w", engine.ErrCorrupt, err, errs.ErrSalvage)
}
