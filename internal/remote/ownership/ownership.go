// Package ownership tracks which database owns the data that is kept outside a database file: the
// encryption keys of machines, archived records and mirrored snapshots. Ownership matters because a
// copy of a file can read all of the original's external data, and both files may remain in use.
// Each database therefore marks the external data that it creates with a random tag.
package ownership

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/sys/fileid"
)

// Place is the location of a database file. It is zero for a database without a file.
type Place struct {
	Host, Path   string
	Number, Born uint64 // the file's identity; see package fileid
}

// PlaceOf returns the Place of the file at path.
func PlaceOf(path string) Place {
	if abs, err := filepath.Abs(path); err == nil {
		path = abs
	}
	if real, err := filepath.EvalSymlinks(path); err == nil {
		path = real
	}
	host, _ := os.Hostname() // if the name is unknown, this counts as a different host
	id := fileid.At(path)
	return Place{strings.ToValidUTF8(host, "?"), strings.ToValidUTF8(path, "?"), id.Number, id.Born}
}

// Taken reports whether a file exists, or may exist, at path.
func Taken(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// Claim is the record of ownership that a database stores in one of its notes.
type Claim struct {
	Tag   [4]byte // marks the external data that the database creates
	Place Place
	// Untagged means that the database had machines before it had a tag, so untagged data may
	// belong to it.
	Untagged bool
	// Older holds the tags of the databases that this one was copied from, which may still be in
	// use. Other describes the most recent of those databases, for messages.
	Older [][4]byte
	Other string
}

// MoveTo updates the claim for the place at which the database is now open. taken reports whether a
// file exists at a path.
//
// The tag depends on how the file got there:
//   - A file at the recorded place keeps the tag. It may be the result of a vacuum, a salvage or
//     a restore. [NoteCopied] has changed the recorded place of any other copy.
//   - The same file at the same path keeps the tag on any host, because a container's host name
//     changes with each deploy.
//   - A file that was renamed on its host keeps the tag, unless another file has its old name.
//   - Any other file is treated as a copy, and gets a new tag. It shares the existing external data
//     with the original, which may still be in use.
//
// A cloned disk preserves the file's identity, so it cannot be told from a moved one. On another
// host and at another path, both are copies. A clone still counts as the original at the same path
// on any host, under the same host name if nothing is at the old path, and if it wins the backup's
// lease; see [Claim.Inherit].
func (c *Claim) MoveTo(now Place, taken func(path string) bool) {
	was := c.Place
	if c.Tag == ([4]byte{}) {
		c.renew(now)
		return
	}
	c.Place = now
	sameHost := now.Host == was.Host
	samePath := now.Path == was.Path
	sameFile := now.Number == was.Number && now.Born == was.Born && now.Born != 0
	if samePath && (sameHost || sameFile) {
		return
	}
	renamed := sameHost && sameFile
	if renamed && !taken(was.Path) {
		return
	}
	c.Older = append(c.Older, c.Tag)
	c.renew(now)
	c.Other = "the database that it was copied from"
	if was.Path != "" {
		c.Other = fmt.Sprintf("%s on %s", was.Path, was.Host)
	}
}

// Inherit gives the claim the tag of an earlier database that is no longer in use, so that this
// database owns the earlier database's external data. now is the file's current place.
//
// The file may already have a tag of its own, because MoveTo treated it as a copy when it was
// opened before. That tag moves to Older, because the data created under it may be shared with
// further copies.
func (c *Claim) Inherit(tag [4]byte, now Place) {
	c.Place = now
	if c.Tag != tag {
		c.Older = slices.DeleteFunc(c.Older, func(older [4]byte) bool { return older == tag })
		c.Older = append(c.Older, c.Tag)
		c.Tag = tag
		c.Other = writtenWithoutBackup
	}
}

// writtenWithoutBackup is the Other of a claim that has inherited its tag. It is stored in files.
const writtenWithoutBackup = "the copy that was written to without its backup"

// IsCopy reports whether the database was copied from another one, and has not inherited its tag.
func (c *Claim) IsCopy() bool { return len(c.Older) > 0 && c.Other != writtenWithoutBackup }

// renew gives the claim a random tag that is not zero.
func (c *Claim) renew(now Place) {
	c.Place = now
	c.Tag = [4]byte{}
	for c.Tag == ([4]byte{}) {
		rand.Read(c.Tag[:])
	}
}
