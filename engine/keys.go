package engine

import "context"

// A Rekeyer is an Engine whose database can be encrypted.
type Rekeyer interface {
	// KeyUse reports how much of the database is encrypted with each key. It reads the entire
	// database, a little at a time.
	KeyUse(ctx context.Context) ([]KeyUse, error)
	// Rekey re-encrypts the database with the current key, which is the one that the application's
	// encryption.Keys designates for new data. It switches all new writes to that key, and then
	// rewrites everything that is unencrypted or encrypted with an older key. Reads and writes
	// continue in the meantime. Rekey returns the result of calling KeyUse at the end. If Rekey
	// fails or ctx is done, its progress is kept, and another call does the rest.
	Rekey(ctx context.Context) ([]KeyUse, error)
}

// KeyUse describes how much of a database is encrypted with one key.
type KeyUse struct {
	// Key is the ID of the encryption key. The entry with Key 0 describes the values that could be
	// encrypted but are stored unencrypted.
	Key    uint32
	Values int64
	Bytes  int64 // stored size of the values
}
