package buckets

import (
	"math"
	"unsafe"

	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/internal/bolt/pagecheck"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// Tx is a transaction and its buckets.
type Tx struct {
	Bolt                                        *bbolt.Tx // changes through it bypass the checksums and the checks of pages
	handle                                      *Handle
	Meta, Counters, Machines, Events, Snapshots Tree
	Positions, Numbers, Indexes                 Tree // for Feed and Query
	Dictionaries, Copies, History, Bases        Tree
	Sums                                        Sums
	Check                                       *Check // a check that is between two of its rounds; nil if there is none
	Checked                                     Sum    // the transaction's contribution to that check
	proof                                       *proof // nil while a new file is being filled
	Unsound                                     bool   // a corrupt page was found, or the checksums are unreadable
	Keys                                        *format.Keyring
	encrypting                                  *format.Sealer // nil before Cipher is called
	Noted                                       *[]string      // collects the changed keys for a vacuum; nil if none is running

	// shrunk has a key of each leaf that has lost keys. Such a leaf may be empty until the commit.
	shrunk map[*Tree][][]byte
}

// NewTx wraps a transaction of bbolt. Unlike one that a handle begins, it has no keys and checks no
// pages.
func NewTx(tx *bbolt.Tx) *Tx {
	t := &Tx{Bolt: tx}
	bucket := func(name []byte, number int) Tree { return Tree{Tx: t, Name: name, Number: number} }
	t.Meta = bucket(Meta, MetaNumber)
	t.Counters = bucket(Counters, 0)
	t.Machines = bucket(Machines, MachinesNumber)
	t.Events = bucket(Events, EventsNumber)
	t.Snapshots = bucket(Snapshots, SnapshotsNumber)
	t.Positions = bucket(Positions, PositionsNumber)
	t.Numbers = bucket(Numbers, NumbersNumber)
	t.Indexes = bucket(Indexes, IndexesNumber)
	t.Dictionaries = bucket(Dictionaries, DictionariesNumber)
	t.Copies = bucket(Copies, CopiesNumber)
	t.History = bucket(History, HistoryNumber)
	t.Bases = bucket(Bases, BasesNumber)
	return t
}

func (tx *Tx) ID() uint64 { return uint64(tx.Bolt.ID()) }

func (tx *Tx) Size() int64 { return tx.Bolt.Size() } // size of its pages, not of the file

// Mapped returns the transaction's pages in bbolt's memory map. They are valid until it ends.
func (tx *Tx) Mapped() []byte {
	return unsafe.Slice((*byte)(unsafe.Add(nil, tx.Bolt.DB().Info().Data)), tx.Size())
}

func (tx *Tx) Commit() error { return tx.Bolt.Commit() }

func (tx *Tx) Rollback() error { return tx.Bolt.Rollback() }

// Cipher returns the sealer that encrypts the values that the transaction stores, or nil if they
// are not encrypted.
func (tx *Tx) Cipher() *format.Sealer {
	if tx.encrypting == nil {
		tx.encrypting = tx.Keys.Sealer()
	}
	return tx.encrypting
}

// Create creates the buckets that are missing.
func (tx *Tx) Create() error {
	for _, t := range append(tx.Summed(), &tx.Counters) {
		if _, err := tx.Bolt.CreateBucketIfNotExists(t.Name); err != nil {
			return err
		}
		t.b = nil
	}
	return nil
}

// Seal stores the checksums of the buckets. It is the last change of every transaction that
// commits.
func (tx *Tx) Seal() error {
	if tx.proof != nil {
		tx.proof.proveMerges(tx)
	}
	if err := tx.LoadSums(); err != nil {
		return err
	}
	return tx.Sums.put(&tx.Counters, uint64(tx.Bolt.ID()))
}

// Recount recomputes the checksums from the current contents of the buckets.
func (tx *Tx) Recount() {
	for _, t := range tx.Summed() {
		tx.Sums.Of[t.Number] = t.count()
	}
	tx.Sums.known = true
}

// Clear removes all entries from the given buckets. Their checksums must be recomputed afterward.
func (tx *Tx) Clear(trees ...*Tree) error {
	for _, t := range trees {
		if err := tx.removeBucket(t.Name); err != nil {
			return err
		}
	}
	return tx.Create()
}

// removeBucket removes a bucket, and frees its pages. It checks them first, because bbolt walks them
// recursively.
func (tx *Tx) removeBucket(name []byte) error {
	if b := tx.Bolt.Bucket(name); tx.proof != nil && b != nil && b.Root() != 0 {
		tx.proof.check(tx, func(prover *pagecheck.Prover) error {
			prover.Nested = true
			_, err := prover.Measure(uint64(b.Root()), nil, math.MaxInt, new(pagecheck.Usage))
			return err
		})
	}
	return tx.Bolt.DeleteBucket(name)
}

// Missing returns the name of the first bucket that is missing, or "".
func (tx *Tx) Missing() string {
	for _, t := range tx.trees() {
		if !t.there() {
			return string(t.Name)
		}
	}
	return ""
}

// trees returns the buckets that every file has.
func (tx *Tx) trees() []*Tree {
	return []*Tree{&tx.Meta, &tx.Counters, &tx.Machines, &tx.Events, &tx.Snapshots}
}

// Summed returns the buckets that have stored checksums.
func (tx *Tx) Summed() []*Tree {
	return []*Tree{&tx.Meta, &tx.Machines, &tx.Events, &tx.Snapshots, &tx.Positions, &tx.Numbers, &tx.Indexes, &tx.Dictionaries, &tx.Copies, &tx.History, &tx.Bases}
}

// Summed is like Tx.Summed, without a transaction. Only the buckets' names and numbers can be
// used.
func Summed() []*Tree { return NewTx(nil).Summed() }

// Numbered returns the buckets that have stored checksums, indexed by bucket number.
func (tx *Tx) Numbered() (trees [NumberLimit]*Tree) {
	for _, t := range tx.Summed() {
		trees[t.Number] = t
	}
	return trees
}

// Names returns the names of all buckets, in order.
func (tx *Tx) Names() (names []string, err error) {
	err = tx.Bolt.ForEach(func(name []byte, _ *bbolt.Bucket) error {
		names = append(names, string(name))
		return nil
	})
	return names, err
}

// Tree returns the bucket with the given name.
func (tx *Tx) Tree(name string) *Tree {
	for _, t := range append(tx.Summed(), &tx.Counters) {
		if string(t.Name) == name {
			return t
		}
	}
	return &Tree{Tx: tx, Name: []byte(name)}
}

// ListRoot returns the root page of bbolt's top-level bucket, which lists all other buckets.
func (tx *Tx) ListRoot() uint64 { return uint64(tx.Bolt.Cursor().Bucket().Root()) }

// Pages returns a pagecheck.File for reading the pages that tx sees, without going through bbolt.
func (tx *Tx) Pages() pagecheck.File {
	size := tx.handle.PageSize()
	return pagecheck.File{R: tx.handle.File, Page: size, Pages: uint64(tx.Size() / size)}
}
