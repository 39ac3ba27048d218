package boltbridge

import (
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// OpenChecked opens an existing file without a journal, and checks all of its pages and values,
// however large it is. With withoutKeys, it opens an encrypted file read-only, for that check alone.
// It is a variable, which package bolt sets, because bolt.Options has no fields for this.
var OpenChecked func(path string, keys *format.Keyring, withoutKeys bool) (engine.Engine, error)
