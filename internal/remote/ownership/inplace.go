package ownership

import (
	"context"
	"strings"

	"github.com/liap-tui/savepoint/internal/storage/notes"
)

// InPlace reports whether the file at path is the database that had the given tag, or has taken
// that file's place on its host. It is false for a copy elsewhere, and if the claim is unreadable.
func InPlace(ctx context.Context, s notes.Store, tag [4]byte, path string) bool {
	c, err := claimNote.Read(ctx, s)
	if err != nil || c.Tag != tag {
		return false
	}
	now := PlaceOf(path)
	if now.Host == strings.TrimSuffix(c.Place.Host, beforeCopying) && now.Path == c.Place.Path {
		return true
	}
	c.MoveTo(now, Taken)
	return c.Tag == tag
}
