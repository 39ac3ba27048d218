// Package hiddenids wraps the bolt engine so that it encrypts the machine IDs in its file. The
// encryption is deterministic, so that an ID can be looked up. It uses a per-file secret, which is
// stored as a note and encrypted like all notes.
package hiddenids

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/internal/bolt/idcipher"
	"github.com/liap-tui/savepoint/internal/bridge/boltbridge"
	"github.com/liap-tui/savepoint/internal/storage/contract"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/text/plural"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// An Engine is a bolt engine that encrypts machine IDs.
//
// A machine's key consists of its kind and its ID, and only the ID is encrypted. Scan can therefore
// still list the machines of one kind, though not in the order of their IDs. A Scan for an ID
// prefix fails with an error that matches engine.ErrUnsupported.
type Engine struct {
	*bolt.Engine
	cipher *idcipher.Cipher

	// These fields are used by Commit, which is never called concurrently.
	stored map[string]string // the stored keys of recently written machines
	steps  []engine.Step     // scratch
	writes []engine.Write    // scratch
}

// Wrap returns an [Engine] that wraps e, if want is true or if the IDs in the file are already
// encrypted. Otherwise it returns e itself. Wrap must be called before e is used. path names the
// file in errors.
//
// Existing IDs cannot be encrypted later. If want is true and the file has machines with plaintext
// IDs, no data is changed and the error matches engine.ErrUnsupported.
func Wrap(e *bolt.Engine, path string, want bool) (engine.Engine, error) {
	ctx := context.Background()
	secret, err := e.Note(ctx, record.NoteIDs)
	if err == nil && secret == nil && want {
		secret, err = newIDSecret(ctx, e)
	}
	if err != nil {
		return nil, fmt.Errorf("hide the IDs in %s: %w", path, err)
	}
	if secret == nil {
		return e, nil
	}
	c, err := idcipher.New(secret)
	if err != nil {
		return nil, fmt.Errorf("%w: the secret that encrypts the machine IDs in %s is invalid: %w", engine.ErrCorrupt, path, err)
	}
	return &Engine{Engine: e, cipher: c, stored: map[string]string{}}, nil
}

func newIDSecret(ctx context.Context, e *bolt.Engine) ([]byte, error) {
	if !boltbridge.FileOf(e).Protection().Encrypted {
		return nil, fmt.Errorf("%w: HideIDs requires encryption, and the file is not encrypted", engine.ErrUnsupported)
	}
	size, err := e.Size(ctx)
	if err != nil {
		return nil, err
	}
	if size.Machines > 0 {
		return nil, fmt.Errorf("%w: the file already has %s with %s: export them, and import them into a new file with HideIDs", engine.ErrUnsupported, plural.Count(size.Machines, "machine"), plural.Pick(size.Machines, "a readable ID", "readable IDs"))
	}
	secret := idcipher.NewSecret()
	return secret, e.SetNote(ctx, record.NoteIDs, secret)
}

// Limits implements [engine.Engine].
func (h *Engine) Limits() engine.Limits {
	l := h.Engine.Limits()
	l.Unordered = true
	return l
}

// Commit implements [engine.Engine]. It stores the steps as [bolt.Engine.Commit] does, with the machine
// IDs encrypted. The errors in out contain the plaintext IDs.
func (h *Engine) Commit(ctx context.Context, steps []engine.Step, out []engine.Result) error {
	h.steps = h.steps[:0]
	h.writes = h.writes[:0]
	for i := range steps {
		h.writes = append(h.writes, steps[i].Writes...)
	}
	rest := h.writes
	for i := range steps {
		n := len(steps[i].Writes)
		h.steps = append(h.steps, steps[i])
		h.steps[i].Writes = rest[:n:n]
		rest = rest[n:]
	}
	for i := range h.writes {
		if w := &h.writes[i]; w.Machine != "" {
			w.Machine = h.hideCached(w.Machine)
		}
	}
	err := h.Engine.Commit(ctx, h.steps, out)
	clear(h.steps)
	clear(h.writes)
	for i := range out {
		out[i].Err = h.showError(out[i].Err)
	}
	return err
}

// Load implements [engine.Engine]. It reads one machine as [bolt.Engine.Load] does, and returns the
// machine's head. The argument machine is the machine's key, with the ID in plaintext.
func (h *Engine) Load(ctx context.Context, machine string, want engine.LoadRange, fn func(engine.Item) error) (engine.Head, error) {
	head, err := h.Engine.Load(ctx, h.cipher.Hide(machine), want, func(it engine.Item) error {
		it.Err = h.showError(it.Err)
		return fn(it)
	})
	return head, h.showError(err)
}

// Scan implements [engine.Engine]. It calls fn with the key and the head of each machine. The ID in
// the key is decrypted, but the machines are visited in the order of their encrypted keys. prefix
// must be empty, or be the part of a key that encodes the kind; it cannot include any part of an
// ID.
func (h *Engine) Scan(ctx context.Context, prefix, after string, limit int, fn func(machine string, h engine.Head) error) error {
	after, err := h.cipher.HideRange(prefix, after)
	if err != nil {
		return err
	}
	return h.Engine.Scan(ctx, prefix, after, limit, func(stored string, head engine.Head) error {
		head.Err = h.showError(head.Err)
		return fn(h.cipher.Show(stored), head)
	})
}

// Heads implements [engine.Engine].
func (h *Engine) Heads(ctx context.Context, machines []string, fn func(machine string, h engine.Head) error) error {
	return contract.HeadsByLoad(ctx, h, machines, fn)
}

// Written implements [engine.Engine]. The argument machine has the ID in plaintext.
func (h *Engine) Written(ctx context.Context, machine string) (kind uint32, schema uint64, err error) {
	kind, schema, err = h.Engine.Written(ctx, h.cipher.Hide(machine))
	return kind, schema, h.showError(err)
}

// Feed implements [engine.Engine]. It calls fn for the records of all machines after a position, in
// position order and with the machine IDs decrypted. It returns the position from which a later
// call can continue.
func (h *Engine) Feed(ctx context.Context, after uint64, limit int, fn func(engine.Record) error) (uint64, error) {
	return h.Engine.Feed(ctx, after, limit, h.showRecords(fn))
}

// Query implements [engine.Engine]. It calls fn for the records that q selects, with the machine
// IDs decrypted.
func (h *Engine) Query(ctx context.Context, q engine.Query, fn func(engine.Record) error) error {
	return h.Engine.Query(ctx, q, h.showRecords(fn))
}

// Scrub implements [engine.File]. It checks the file for corruption as [bolt.Engine.Scrub] does, and
// decrypts the machine IDs that it reports to p.Found.
func (h *Engine) Scrub(ctx context.Context, p engine.Pass) (engine.CheckReport, error) {
	if found := p.Found; found != nil {
		p.Found = func(d *engine.Damage, stored []byte) {
			shown := *d
			shown.Machine = h.cipher.Show(d.Machine)
			found(&shown, stored)
		}
	}
	return h.Engine.Scrub(ctx, p)
}

// hideCached is like idcipher.Cipher.Hide, but caches its results. It is used for writes, because
// most machines that are written to are soon written to again.
func (h *Engine) hideCached(key string) string {
	stored, ok := h.stored[key]
	if !ok {
		if len(h.stored) >= maxStoredKeys {
			clear(h.stored)
		}
		stored = h.cipher.Hide(key)
		h.stored[key] = stored
	}
	return stored
}

// maxStoredKeys bounds Engine.stored.
var maxStoredKeys = threshold.New("bolt.maxStoredKeys", 1<<15, 1)

// showRecords wraps fn so that it receives records with decrypted keys. It remembers the last key,
// because consecutive records often belong to the same machine.
func (h *Engine) showRecords(fn func(engine.Record) error) func(engine.Record) error {
	var stored, machine string
	return func(r engine.Record) error {
		if r.Machine != stored {
			stored = r.Machine
			machine = h.cipher.Show(stored)
		}
		r.Machine = machine
		r.Err = h.showError(r.Err)
		return fn(r)
	}
}

// showError returns a copy of an *engine.Damage or an *engine.Conflict in which the machine key is
// decrypted. It returns other errors unchanged.
func (h *Engine) showError(err error) error {
	switch e := err.(type) {
	case *engine.Damage:
		shown := *e
		shown.Machine = h.cipher.Show(e.Machine)
		return &shown
	case *engine.Conflict:
		shown := *e
		shown.Machine = h.cipher.Show(e.Machine)
		return &shown
	}
	return err
}
