package etcd

import (
	"bytes"
	"context"
	"fmt"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/liap-tui/savepoint/engine"
)

// Note implements engine.Engine.
func (s *shardEngine) Note(ctx context.Context, name string) ([]byte, error) {
	within, end, err := s.begin(ctx)
	if err != nil {
		return nil, err
	}
	defer end()
	key := noteKey + name
	r, err := s.read(within, clientv3.OpGet(s.at(key)))
	if err != nil {
		return nil, err
	}
	return noteOf(key, r.Responses[0])
}

// noteOf extracts a note's value from the response to a read of its key. It returns nil if the note
// is not set.
func noteOf(key string, answer *etcdserverpb.ResponseOp) (value []byte, err error) {
	for _, kv := range answer.GetResponseRange().Kvs {
		if value, err = unseal(key, kv.Value); err != nil {
			return nil, fmt.Errorf("%w: note %q: %w", engine.ErrCorrupt, key[len(noteKey):], err)
		}
	}
	return value, nil
}

// Notes implements engine.Engine.
func (s *shardEngine) Notes(ctx context.Context) ([]string, error) {
	within, end, err := s.begin(ctx)
	if err != nil {
		return nil, err
	}
	defer end()
	r, err := s.read(within, s.allOf(noteKey, clientv3.WithKeysOnly()))
	if err != nil {
		return nil, err
	}
	var names []string
	for _, kv := range r.Responses[0].GetResponseRange().Kvs {
		names = append(names, string(kv.Key[len(s.at(noteKey)):]))
	}
	return names, nil
}

// SetNote implements engine.Engine.
func (s *shardEngine) SetNote(ctx context.Context, name string, value []byte) error {
	_, err := s.swap(ctx, name, value, func([]byte) bool { return true })
	return err
}

// SwapNote implements engine.Engine.
func (s *shardEngine) SwapNote(ctx context.Context, name string, old, value []byte) (swapped bool, err error) {
	return s.swap(ctx, name, value, func(have []byte) bool { return (have == nil) == (old == nil) && string(have) == string(old) })
}

// swap sets a note to value if may(have) is true, where have is the note's current value. A nil
// value removes the note.
func (s *shardEngine) swap(ctx context.Context, name string, value []byte, may func(have []byte) bool) (swapped bool, err error) {
	if most := s.Limits().MaxStep; len(value) > most {
		return false, fmt.Errorf("%w: the note is %d bytes, but the limit is %d", engine.ErrTooLarge, len(value), most)
	}
	key := noteKey + name
	err = s.write(ctx, func(ctx context.Context) error {
		if err := s.yield(ctx, nil); err != nil {
			return err
		}
		for {
			r, err := s.read(ctx, append(s.stateReads(nil), clientv3.OpGet(s.at(key)))...)
			if err != nil {
				return err
			}
			if err := s.learn(ctx, nil, r.Responses); err != nil {
				return err
			}
			if have, err := noteOf(key, r.Responses[3]); !may(have) {
				return err
			}
			t := s.newTxn()
			t.ops = []clientv3.Op{clientv3.OpDelete(s.at(key))}
			if value != nil {
				t.ops[0] = clientv3.OpPut(s.at(key), seal(key, bytes.Clone(value)))
			}
			if swapped, err = s.transact(ctx, t); swapped || err != nil {
				return err
			}
		}
	})
	return swapped, err
}
