package core

import "sync"

// attachments holds what the packages above the core keep in memory for one DB or one Kind.
type attachments struct {
	byType sync.Map // from a nil *T to the *T
}

func (a *attachments) attached() *sync.Map { return &a.byType }

// Attached returns the T that belongs to owner, which is a *DB or a *Kind. It starts as the zero
// value. A feature keeps its own data this way, in an unexported type, so that the core needs no
// field for it. Attached is safe for concurrent use, but does not synchronize access to the T.
func Attached[T any](owner interface{ attached() *sync.Map }) *T {
	key := (*T)(nil)
	value, ok := owner.attached().Load(key)
	if !ok {
		value, _ = owner.attached().LoadOrStore(key, new(T))
	}
	return value.(*T)
}
