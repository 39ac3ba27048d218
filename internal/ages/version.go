package ages

import (
	"context"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/internal/codec"
)

// versionNote states that a version of a kind has been in use since the clock read Open.
type versionNote struct {
	Version uint64
	Open    time.Duration
}

// InUse returns for how long a version of a kind has been in use. That time starts at the first
// call for the version, in any process, and starts again after a call for another version, or
// if the kind's note, which env holds, cannot be read. The Clock must be loaded.
func (c *Clock) InUse(ctx context.Context, env Env, version uint64) (time.Duration, error) {
	var n versionNote
	now := c.Now()
	b, err := env.Note(ctx)
	if err == nil && codec.Unmarshal(b, &n) == nil && n.Version == version && n.Open <= now {
		return now - n.Open, nil
	}
	if b, err = codec.Marshal(&versionNote{version, now}); err == nil {
		err = env.SetNote(ctx, b)
	}
	if err != nil {
		return 0, fmt.Errorf("store since when the kind's version has been in use: %w", err)
	}
	return 0, nil
}
