package keyindex

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"slices"
	"sort"

	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// The stored part of an index is a trie over the bits of the hashes, with one note for each node.
// Any node can hold entries. New ones enter at the root, and a node that overflows passes those of
// its fullest child down, so that one write moves many entries. A child is written before its
// parent. Entries only move down, so a reader that starts at an outdated node misses none of them.
const (
	childBits = 3
	fanout    = 1 << childBits
	maxDepth  = 32 / childBits

	headerSize = 8 * (4 + fanout)
	entrySize  = 12
)

// nodeEntries is the number of entries above which a node overflows.
var nodeEntries = threshold.New("keyindex.nodeEntries", 2048, 16)

var nodeNote = notes.Declare[[]byte](notes.Spec{
	Name: record.NoteKeys, What: "an index of idempotency keys", Encoding: notes.Raw, IfCorrupt: notes.Ignore,
})

// errStale means that a node is missing, corrupt, or not the one that its parent refers to.
var errStale = errors.New("the index of idempotency keys has changed")

// An entry says that the write that ends with record seq may have a key with the hash.
type entry struct {
	hash uint32
	seq  uint64
}

func (e entry) compare(o entry) int {
	return cmp.Or(cmp.Compare(e.hash, o.hash), cmp.Compare(e.seq, o.seq))
}

// childOf returns the child of a node at the given depth that a hash belongs to.
func childOf(hash uint32, depth int) int { return int(hash << (childBits * depth) >> (32 - childBits)) }

// A stamp describes the write of a node.
type stamp struct {
	generation uint64 // random, and the same in all nodes of a trie
	base       uint64 // entries up to this seq may have been left out
	covered    uint64 // the trie is complete up to this seq, once its root has this stamp
	anchor     uint64 // see anchorOf; it identifies record covered
}

// A node is a part of a trie.
type node struct {
	stamp
	children [fanout]uint64 // the least value of covered in each child, or 0 if there is none
	entries  []byte         // sorted
}

// parseNode decodes a note. The result is the zero node if b is not valid.
func parseNode(b []byte) (n node) {
	if len(b) < headerSize || (len(b)-headerSize)%entrySize != 0 {
		return n
	}
	word := func(i int) uint64 { return binary.BigEndian.Uint64(b[8*i:]) }
	n.stamp = stamp{word(0), word(1), word(2), word(3)}
	for i := range n.children {
		n.children[i] = word(4 + i)
	}
	n.entries = b[headerSize:]
	return n
}

// encode returns the note for a node with n's header and the given entries.
func (n *node) encode(entries []entry) []byte {
	b := make([]byte, 0, headerSize+entrySize*len(entries))
	for _, word := range append([]uint64{n.generation, n.base, n.covered, n.anchor}, n.children[:]...) {
		b = binary.BigEndian.AppendUint64(b, word)
	}
	for _, e := range entries {
		b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32(b, e.hash), e.seq)
	}
	return b
}

func (n *node) len() int { return len(n.entries) / entrySize }

func (n *node) at(i int) entry {
	b := n.entries[i*entrySize:]
	return entry{binary.BigEndian.Uint32(b), binary.BigEndian.Uint64(b[4:])}
}

// satisfies reports whether n belongs to a generation, lacks no entry after base, and is at least
// as recent as covered.
func (n *node) satisfies(generation, base, covered uint64) bool {
	return n.generation == generation && n.base <= base && n.covered >= covered
}

// A place is where a node is stored.
type place struct {
	store notes.Store
	note  notes.Note[[]byte]
	depth int
}

// rootOf returns the place of a machine's root. Its name does not show the machine's ID.
func rootOf(store notes.Store, machine string) place {
	sum := sha256.Sum256([]byte(machine))
	return place{store, nodeNote.Of(hex.EncodeToString(sum[:16]) + "/"), 0}
}

func (p place) child(i int) place {
	return place{p.store, p.note.Of(string(rune('0' + i))), p.depth + 1}
}

func (p place) read(ctx context.Context) (node, error) {
	b, err := p.note.Read(ctx, p.store)
	return parseNode(b), err
}

// find appends the seqs of the entries with a hash in n, which was read at p, and below it. base is
// that of the log.
func (p place) find(ctx context.Context, n node, base uint64, hash uint32, seqs []uint64) ([]uint64, error) {
	i := sort.Search(n.len(), func(i int) bool { return n.at(i).hash >= hash })
	for ; i < n.len() && n.at(i).hash == hash; i++ {
		seqs = append(seqs, n.at(i).seq)
	}
	i = childOf(hash, p.depth)
	if n.children[i] == 0 {
		return seqs, nil
	}
	p = p.child(i)
	child, err := p.read(ctx)
	if err != nil {
		return nil, err
	}
	if !child.satisfies(n.generation, base, n.children[i]) {
		return nil, errStale
	}
	return p.find(ctx, child, base, hash, seqs)
}

// put adds entries to the node at p, and returns the node as it is stored. covered is what its
// parent knows about it, or 0 if it need not exist.
func (p place) put(ctx context.Context, s stamp, covered uint64, added []entry) (n node, err error) {
	err = p.note.Update(ctx, p.store, func(b *[]byte) error {
		if n = parseNode(*b); !n.satisfies(s.generation, s.base, covered) {
			if covered > 0 {
				return errStale
			}
			n = node{}
		}
		entries := slices.Clone(added)
		for i := range n.len() {
			entries = append(entries, n.at(i))
		}
		entries = slices.DeleteFunc(entries, func(e entry) bool { return e.seq <= s.base })
		slices.SortFunc(entries, entry.compare)
		entries = slices.Compact(entries)
		if n.covered <= s.covered { // Otherwise another process has come further.
			n.stamp = s
		}
		n.base = s.base
		for len(entries) > nodeEntries && p.depth < maxDepth {
			i, from, to := fullestChild(entries, p.depth)
			if _, err := p.child(i).put(ctx, n.stamp, n.children[i], entries[from:to]); err != nil {
				return err
			}
			n.children[i] = n.covered
			entries = slices.Delete(entries, from, to)
		}
		*b = n.encode(entries)
		n = parseNode(*b)
		return nil
	})
	return n, err
}

// fullestChild returns the child that most of the sorted entries belong to, and their range.
func fullestChild(entries []entry, depth int) (child, from, to int) {
	start := 0
	for i := range fanout {
		end := sort.Search(len(entries), func(j int) bool { return childOf(entries[j].hash, depth) > i })
		if end-start > to-from {
			child, from, to = i, start, end
		}
		start = end
	}
	return child, from, to
}

// remove removes the node at p and those below it, including any that a crash has left unlisted.
func (p place) remove(ctx context.Context) error {
	if _, exists, err := p.note.Lookup(ctx, p.store); err != nil || !exists {
		return err
	}
	for i := range fanout {
		if err := p.child(i).remove(ctx); err != nil {
			return err
		}
	}
	return p.note.Write(ctx, p.store, nil)
}
