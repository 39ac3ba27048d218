package heads

import (
	"context"
	"errors"
	"iter"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/contract"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// ErrMissing is the Err of a Stored whose machine does not exist.
var ErrMissing = errors.New("the machine does not exist")

// Stored is the stored head of one machine, parsed. A Stored from an iterator is valid only until
// the next iteration, and so is Raw.Bytes. Its other fields may be copied and kept.
type Stored struct {
	Key, ID string
	Raw     engine.Head
	Head    record.Head // zero if Err is set
	Err     error       // ErrMissing, or why the head cannot be read or parsed
}

// Set makes s describe the machine with the given key and head.
func (s *Stored) Set(key string, raw engine.Head) {
	s.Key = key
	s.Raw = raw
	s.Err = raw.Err
	_, s.ID, _ = record.SplitMachineKey(key)
	if s.Err == nil {
		s.Err = s.Head.Parse(raw.Bytes, key)
	}
	if s.Err != nil {
		s.Head = record.Head{}
	}
}

// Missing reports whether the machine does not exist.
func (s *Stored) Missing() bool { return s.Err == ErrMissing }

// Scan returns the heads that [engine.Engine.Scan] finds with the same arguments. An unreadable
// head has Err set, and does not end the sequence. An error that does end it comes with a nil
// Stored. The body of the loop runs in the engine's callback, so it must not call the engine.
func Scan(ctx context.Context, e engine.Engine, prefix, after string, limit int) iter.Seq2[*Stored, error] {
	return func(yield func(*Stored, error) bool) {
		r := reader{yield: yield}
		r.end(e.Scan(ctx, prefix, after, limit, r.pass))
	}
}

// Sample is like [Scan], but may omit a head that the disk has lost, or return a stale one. It
// therefore does not wait for the check of all heads that follows the start of a large file.
func Sample(ctx context.Context, e engine.Engine, prefix string, limit int) iter.Seq2[*Stored, error] {
	return Scan(contract.Sampling(ctx), e, prefix, "", limit)
}

// Lookup is like [Scan], but returns one Stored for each of keys, which must be sorted and unique.
// For a machine that does not exist, Err is [ErrMissing].
func Lookup(ctx context.Context, e engine.Engine, keys []string) iter.Seq2[*Stored, error] {
	return func(yield func(*Stored, error) bool) {
		r := reader{yield: yield}
		r.end(r.read(ctx, e, keys))
	}
}

// A reader passes the heads that an engine delivers to the body of a loop.
type reader struct {
	yield   func(*Stored, error) bool
	current Stored
	stopped bool // the loop has ended, so yield must not be called again
}

// pass yields a head. It returns engine.Stop once the loop has ended.
func (r *reader) pass(key string, raw engine.Head) error {
	if !r.stopped {
		r.current.Set(key, raw)
		r.stopped = !r.yield(&r.current, nil)
	}
	if r.stopped {
		return engine.Stop
	}
	return nil
}

// end yields the error that has ended the reading, if there is one.
func (r *reader) end(err error) {
	if err != nil && !r.stopped {
		r.yield(nil, err)
	}
}

func (r *reader) read(ctx context.Context, e engine.Engine, keys []string) error {
	next := 0
	err := e.Heads(ctx, keys, func(key string, raw engine.Head) error {
		for ; keys[next] != key; next++ {
			_ = r.pass(keys[next], engine.Head{Err: ErrMissing}) // The call below reports a Stop.
		}
		next++
		return r.pass(key, raw)
	})
	for ; err == nil && next < len(keys); next++ {
		err = r.pass(keys[next], engine.Head{Err: ErrMissing})
	}
	return err
}
