package engine

// KeyUse describes how much of a database is encrypted with one key.
type KeyUse struct {
	// Key is the ID of the encryption key. The entry with Key 0 describes the values that could be
	// encrypted but are stored unencrypted.
	Key    uint32
	Values int64
	Bytes  int64 // stored size of the values
}
