package ownership

import (
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

var claimNote = notes.Declare[Claim](notes.Spec{Name: record.NoteOutside, What: "the database's ownership tag", IfCorrupt: notes.Fail})

// An Owner decides which data outside the file a database may delete. It does not change once the
// database is in use.
type Owner struct {
	Claim
	OnlyUser bool // no other database needs the data, whatever its tag

	unused Claim // see Follow
}

// An Opening describes the database that calls [Owner.Load].
type Opening struct {
	Place    Place
	ReadOnly bool
	// Inherited returns the tag of an earlier copy of the database that is out of use, if there is
	// one; see [Claim.Inherit].
	Inherited   func() (tag [4]byte, ok bool)
	HasMachines func() (bool, error)
}

// Load reads the database's claim. It updates the claim if the file has been moved or copied since
// it was last opened.
func (o *Owner) Load(ctx context.Context, s notes.Store, db Opening) (err error) {
	if db.ReadOnly {
		o.Claim, err = claimNote.Read(ctx, s)
		return err
	}
	return claimNote.Update(ctx, s, func(c *Claim) (err error) {
		first := c.Tag == [4]byte{}
		if tag, ok := db.Inherited(); ok && !first {
			c.Inherit(tag, db.Place)
		} else {
			c.MoveTo(db.Place, Taken)
		}
		if first {
			c.Untagged, err = db.HasMachines()
		}
		o.Claim = *c
		return err
	})
}

// Follow replaces Load for a database that is opened without its external data, as by a command. If
// the claim is for the file at path, [Owner.ClaimNewFile] then keeps it so.
func (o *Owner) Follow(ctx context.Context, s notes.Store, path string) {
	c, err := claimNote.Read(ctx, s)
	now := PlaceOf(path)
	now.Host = c.Place.Host
	if err == nil && now == c.Place && now.Born != 0 {
		o.unused = c
	}
}

// NoteCopied records that the file is a copy, even if it has the original's host and path. The next
// call of [Owner.Load] draws the consequences.
func NoteCopied(ctx context.Context, s notes.Store) error {
	c, err := claimNote.Read(ctx, s)
	if notes.IsCorrupt(err) { // Load reports it.
		return nil
	}
	if err != nil || c.Place.Path == "" {
		return err
	}
	c.Place.Number, c.Place.Born, c.Place.Host = 0, 0, strings.TrimSuffix(c.Place.Host, beforeCopying)+beforeCopying
	return claimNote.Write(ctx, s, c)
}

// beforeCopying follows the host name in the Place of a copy, which then equals no present place.
// It is stored in files.
const beforeCopying = " (the file that this one was copied from)"

// ClaimNewFile records that a vacuum has replaced the database's file. Otherwise the new file would
// count as a copy after being renamed, or opened at the same path on another host.
func (o *Owner) ClaimNewFile(ctx context.Context, s notes.Store) error {
	c := o.Claim
	if c.Place.Path == "" {
		c = o.unused
	}
	if c.Place.Path == "" {
		return nil
	}
	file := PlaceOf(c.Place.Path)
	c.Place.Number, c.Place.Born = file.Number, file.Born
	return claimNote.Write(ctx, s, c)
}

// Succeed gives a copy at path the claim of the original, whose file it is going to replace.
func (o *Owner) Succeed(ctx context.Context, s notes.Store, original *Owner, path string) error {
	if original.Place.Path == "" {
		return nil
	}
	file := PlaceOf(path)
	o.Claim = original.Claim
	o.Place.Number, o.Place.Born = file.Number, file.Born
	return claimNote.Write(ctx, s, o.Claim)
}

// HexTag returns the tag as an archive segment records it.
func (o *Owner) HexTag() string { return hex.EncodeToString(o.Tag[:]) }

// Owns reports whether data with the given HexTag belongs to this database, which may therefore
// delete it. proven means that its digest matches the history of the database's machine.
func (o *Owner) Owns(tag string, proven bool) bool {
	if o.OnlyUser || tag == o.HexTag() {
		return true
	}
	neverCopied := len(o.Older) == 0
	return tag == "" && neverCopied && proven
}

// MayOwn reports whether data with the given HexTag, whose ownership is uncertain, could hold
// records of this database. That is so if it was stored by a database from which this one was
// copied, or by the first release of savepoint, which recorded no owner.
func (o *Owner) MayOwn(tag string) bool {
	if tag == "" && o.Untagged {
		return true
	}
	return slices.ContainsFunc(o.Older, func(older [4]byte) bool { return tag == hex.EncodeToString(older[:]) })
}

// MayBelongToOthers returns an error that explains why data outside the file may belong to another
// database and must not be deleted. It returns nil if OnlyUser allows the deletion.
func (o *Owner) MayBelongToOthers() error {
	const only = "if no other database needs the data, set Options.OnlyUser (OUTSIDE_ONLY_USER=true) and repeat the call"
	switch {
	case o.OnlyUser:
		return nil
	case o.Other != "":
		return fmt.Errorf("this database is a copy, and %s may need the data: %s", o.Other, only)
	}
	return fmt.Errorf("the data was stored by the first released version of savepoint, which did not record which database owns it: %s", only)
}
