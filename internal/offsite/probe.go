package offsite

import (
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/backup"
)

const probeName = "probe"

// probe checks that the target accepts writes. If a lease is used, probe also checks that the
// target rejects two conditional writes whose conditions are false. A store that ignores conditions
// would give the lease to every server.
func (s *Site) probe(ctx context.Context) error {
	data := []byte("savepoint tests its permissions with this object.\n")
	_, err := retrySmall(ctx, func(ctx context.Context) (struct{}, error) { return struct{}{}, s.target.Put(ctx, probeName, data) })
	if err != nil || s.lease == nil {
		return err
	}
	for _, version := range []string{"", `"00000000000000000000000000000000"`} {
		_, err := retrySmall(ctx, func(ctx context.Context) (string, error) { return s.lease.store.Swap(ctx, probeName, version, data) })
		if err == nil || errors.Is(err, errors.ErrUnsupported) {
			return fmt.Errorf("%w: the store does not support conditional writes, which the lease needs to keep a second server out: set BACKUP_LEASE_SECONDS=off, and never run two servers with this backup", errors.ErrUnsupported)
		}
		if !errors.Is(err, backup.ErrChanged) {
			return err
		}
	}
	return nil
}
