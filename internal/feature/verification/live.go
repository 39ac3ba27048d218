package verification

import (
	"context"
	"errors"

	"github.com/liap-tui/savepoint/internal/core/compare"
	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// LiveState is a copy of a machine's in-memory state, taken when its verification began. The
// machine may be written to while the verification runs.
type LiveState struct {
	seq    uint64
	loaded uint64        // see core.Machine.LoadedAt
	digest record.Digest // of the records up to seq; it differs if the machine is purged and recreated
	enc    []byte        // nil: nothing is compared
	err    error         // why it cannot be encoded
}

// EncodeLive encodes the live state, if the machine is in memory and is not being redacted, and
// waits until it is durable. The machine's lock is held while it is encoded, not while it is
// compared.
func (v *Verifier) EncodeLive(ctx context.Context) error {
	m := v.Machine
	if locked, err := m.LockUnlessLong(ctx, callback.Call); !locked {
		return err
	}
	if v.encodeHeld() {
		return nil
	}
	_, err := v.DB.AwaitDurable(ctx, v.Kind, m.ID)
	return err
}

// encodeHeld encodes the live state of the locked machine, releases the machine, and
// reports whether that state is durable.
func (v *Verifier) encodeHeld() (durable bool) {
	m := v.Machine
	defer m.Unlock() // deferred because an application function may call runtime.Goexit
	if !m.HasLiveState() || !m.Exists() || v.Kind.Upcasts(m.Head.Version) {
		return true
	}
	l := &v.Live
	l.seq = m.Seq
	l.loaded = m.LoadedAt
	l.digest = m.Head.Digest
	l.err = v.DB.Callbacks.Run(func() (err error) {
		l.enc, err = v.Kind.Encode(v.Kind.Value(m.Live))
		return err
	})
	return m.IsDurable()
}

// compareLive compares the live state with the replay, once the replay has reached the live state's
// seq. A difference is always reported.
//
// A match may prove nothing, because this process built the live state by the same replay when it
// loaded the machine. The comparison is therefore counted in the report's States only if both of
// these hold:
//   - This process has written records since it loaded the machine.
//   - The replay has matched a stored state at or after the seq at which the machine was loaded.
func (v *Verifier) compareLive(ctx context.Context) error {
	l := &v.Live
	if l.enc == nil && l.err == nil { // There is no live state.
		return nil
	}
	reached := l.seq == v.replay.Seq && l.digest == v.replay.Digest()
	if !reached || v.upcast {
		return nil
	}
	proves := l.seq > l.loaded && l.loaded <= v.Agreed
	if proves {
		v.Report.States++
	}
	if v.differs {
		return nil
	}
	var how []string
	enc, err := v.Kind.Encode(v.Kind.Value(v.replay.State))
	if err = errors.Join(l.err, err); err != nil {
		how = []string{err.Error()}
	} else {
		how = v.disclose(compare.Encoded(v.Kind, enc, l.enc))
	}
	if len(how) == 0 && proves {
		v.Agreed = l.seq
	}
	if len(how) == 0 {
		return nil
	}
	v.differs = true
	return v.addDivergence(ctx, l.seq, "the live state", how)
}
