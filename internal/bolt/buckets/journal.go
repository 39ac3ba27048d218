package buckets

import "fmt"

// CreateJournal creates the journal bucket, and stores value in it. The pages of that one large
// value are the space that the journal uses.
func (tx *Tx) CreateJournal(value []byte) error {
	b, err := tx.Bolt.CreateBucket(Journal)
	if err != nil {
		return err
	}
	return b.Put(RingKey, value)
}

// JournalRoot returns the root page of the journal bucket, and whether the bucket exists. That page
// is the start of the journal's value or, if the journal has several pieces, the list of the
// pieces. Only CreateJournal, UseSpare and RemoveJournal may modify the bucket, because bbolt would
// move the value (rule R5 in docs/internals/DESIGN.md).
func (tx *Tx) JournalRoot() (root uint64, there bool) {
	b := tx.Bolt.Bucket(Journal)
	if b == nil {
		return 0, false
	}
	return uint64(b.Root()), true
}

// RemoveJournal removes the journal bucket and frees its pages.
func (tx *Tx) RemoveJournal() error { return tx.removeBucket(Journal) }

// AddToSpare stores piece i of the spare journal, which is a new journal that is being prepared to
// replace the current one. If the journal has a single piece, it is one value, laid out as by
// CreateJournal. Otherwise each piece is in its own numbered bucket. The first call for a journal,
// with i = 0, removes any earlier spare.
func (tx *Tx) AddToSpare(i, pieces int, value []byte) error {
	if i == 0 {
		if err := tx.RemoveSpare(); err != nil {
			return err
		}
		spare, err := tx.Bolt.CreateBucket(Spare)
		if err == nil {
			_, err = spare.CreateBucket(Journal)
		}
		if err != nil {
			return err
		}
	}
	b := tx.Bolt.Bucket(Spare).Bucket(Journal)
	if pieces > 1 {
		var err error
		if b, err = b.CreateBucket(fmt.Appendf(nil, "%02d", i)); err != nil {
			return err
		}
	}
	return b.Put(RingKey, value)
}

// SpareRoot is like JournalRoot, but for the spare journal.
func (tx *Tx) SpareRoot() uint64 {
	return uint64(tx.Bolt.Bucket(Spare).Bucket(Journal).Root())
}

// UseSpare makes the spare journal the file's journal. Its values stay in their pages.
func (tx *Tx) UseSpare() error {
	if _, there := tx.JournalRoot(); there {
		if err := tx.RemoveJournal(); err != nil {
			return err
		}
	}
	if err := tx.Bolt.MoveBucket(Journal, tx.Bolt.Bucket(Spare), nil); err != nil {
		return err
	}
	return tx.RemoveSpare()
}

// RemoveSpare removes the spare journal, if there is one.
func (tx *Tx) RemoveSpare() error {
	if tx.Bolt.Bucket(Spare) == nil {
		return nil
	}
	return tx.removeBucket(Spare)
}
