package engine

import "context"

// A Rekeyer is an Engine whose store can be encrypted.
type Rekeyer interface {
	// KeyUse reports how much of the store is encrypted with each key. It reads the entire store, a
	// little at a time.
	KeyUse(ctx context.Context) ([]KeyUse, error)
	// Rekey switches all new writes to the key source's current key, and uses that key to encrypt
	// everything that is unencrypted or encrypted with an older key. Reads and writes continue in
	// the meantime. It returns what KeyUse reports at the end. If Rekey fails or ctx is done, its
	// progress is kept, and another call does the rest.
	Rekey(ctx context.Context) ([]KeyUse, error)
}

// KeyUse describes how much of a store is encrypted with one key.
type KeyUse struct {
	Key    uint32 // the key's ID; 0 = values that could be encrypted but are not
	Values int64
	Bytes  int64 // stored size of the values
}
