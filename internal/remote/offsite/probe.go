package offsite

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"

	"github.com/liap-tui/savepoint/backup"
)

// Plain and conditional writes are tested on separate objects, because a backup.Target need not be
// able to change an object that Put has stored. A directory cannot.
const (
	plainProbeName = "probe"
	probeName      = "probe-swap"
)

// probe checks that the target accepts writes. If a lease is used, probe also checks that a
// conditional write succeeds if its condition holds, and fails otherwise. An object store that
// ignores conditions would give the lease to every server. On one that rejects them all, the first
// server would create a lease that no server could ever take over.
//
// Several servers may probe at the same time.
func (s *Site) probe(ctx context.Context) error {
	var unsupported error
	if s.lease != nil {
		err := probeChange(ctx, s.lease.target)
		if err == nil {
			err = probeRejection(ctx, s.lease.target)
		}
		if !errors.Is(err, errors.ErrUnsupported) {
			return err
		}
		unsupported = adviseNoLease(err) // That helps only if plain writes work.
	}
	data := probeData()
	_, err := retrySmall(ctx, func(ctx context.Context) (struct{}, error) {
		return struct{}{}, s.target.Put(ctx, plainProbeName, data)
	})
	if err != nil {
		return err
	}
	return unsupported
}

// adviseNoLease adds advice to an error which shows that the object store cannot support a lease.
// It returns other errors unchanged.
func adviseNoLease(err error) error {
	if !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	return fmt.Errorf("%w; the lease needs conditional writes: set BACKUP_LEASE_SECONDS=off (a negative Options.Backup.Lease), and never run a second server, whose moves a restore would omit", err)
}

// probeData returns content that the probe object has never had.
func probeData() []byte {
	return []byte("savepoint tests the store with this object: " + rand.Text() + "\n")
}

// probeChange changes the probe object with a conditional write, after creating it with one if
// necessary.
func probeChange(ctx context.Context, target backup.Target) error {
	current, err := readProbe(ctx, target)
	for rejections := 0; err == nil; {
		before := current
		data := probeData()
		current.version, err = swapProbe(ctx, target, before.version, data)
		current.data = data
		if errors.Is(err, backup.ErrChanged) {
			// Another server is probing, the response to an earlier attempt was lost, or the object
			// store rejects true conditions. The content shows which.
			current, err = readProbe(ctx, target)
		}
		switch {
		case err != nil:
		case bytes.Equal(current.data, data) && before.version != "":
			return nil
		case bytes.Equal(current.data, before.data):
			// Once can be a conflict with another request.
			rejections++
			if rejections == 2 {
				return fmt.Errorf("%w: the object store rejects a conditional write whose condition holds", errors.ErrUnsupported)
			}
		}
	}
	return err
}

// probeRejection checks that the object store rejects both types of conditional write if the
// condition is false. The probe object must exist. It runs after probeChange, from which a target
// may have learned how the object store wants conditions to be written.
func probeRejection(ctx context.Context, target backup.Target) error {
	for _, version := range []string{"", `"00000000000000000000000000000000"`} {
		_, err := swapProbe(ctx, target, version, probeData())
		if err == nil {
			return fmt.Errorf("%w: the object store ignores the conditions of writes", errors.ErrUnsupported)
		}
		if !errors.Is(err, backup.ErrChanged) {
			return err
		}
	}
	return nil
}

// A probeObject is a state of the probe object. It is zero if the object does not exist.
type probeObject struct {
	data    []byte
	version string
}

func readProbe(ctx context.Context, target backup.Target) (probeObject, error) {
	return retrySmall(ctx, func(ctx context.Context) (probeObject, error) {
		data, version, err := target.Read(ctx, probeName)
		if errors.Is(err, fs.ErrNotExist) {
			return probeObject{}, nil
		}
		return probeObject{data, version}, err
	})
}

func swapProbe(ctx context.Context, target backup.Target, version string, data []byte) (string, error) {
	return retrySmall(ctx, func(ctx context.Context) (string, error) { return target.Swap(ctx, probeName, version, data) })
}
