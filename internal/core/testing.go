package core

// These are the switches that package savepointtest and the library's tests reach through the
// bridge.

// FixSeed derives all random numbers from *seed. A nil seed ends that.
func (db *DB) FixSeed(seed *uint64) { db.seed.value.Store(seed) }

// PutUnderTest makes each write check the application's declaration Kind.Normalized.
func (k *Kind) PutUnderTest() { k.normal.testing.Store(true) }

// UnderTest reports whether PutUnderTest was called.
func (k *Kind) UnderTest() bool { return k.normal.testing.Load() }

// SpendDigestBudget uses up the time that the kind may spend on state digests.
func (k *Kind) SpendDigestBudget() { k.digests.Spend(0, 1<<50) }
