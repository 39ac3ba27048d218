package bolt

import (
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/bolt/pagecheck"
	"github.com/liap-tui/savepoint/internal/bolt/system"
	"github.com/liap-tui/savepoint/internal/bolt/unwritten"
	"github.com/liap-tui/savepoint/internal/bolt/upgrade"
	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// fullCheckBytes is the default of config.fullCheckBytes: Open checks every page and value of a
// file whose pages take at most this many bytes.
const fullCheckBytes = 64 << 20

// checkFile verifies that the file is a savepoint file and that its pages are safe for bbolt. It
// uses plain reads, and runs before the file is mapped or modified. If the file is opened for
// writing, it also repairs what a failed write may have left in the page cache.
func checkFile(f *os.File, o *config, found *fileState, rep *engine.OpenReport) error {
	began := time.Now()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	metas := pagecheck.ReadMetas(f)
	if err := layout.CheckMetaPages(f, info.Size(), &metas); err != nil {
		return err
	}
	pages, top, err := layout.ReadTop(f, info.Size(), &metas)
	if err != nil {
		return buckets.PageError(err)
	}
	original, known := o.seams.isOriginal(top.Mark, f)
	found.original = original
	found.copied = known && !original
	if !o.acceptLostPages && !top.IsLatest(f, info.Size(), metas) {
		return fmt.Errorf("%w: the root page of the latest transaction is missing, and an older page is in its place: nothing was changed; %w", engine.ErrCorrupt, errs.ErrSalvage)
	}
	if found.identity, err = layout.ParseIdentity(top.Identity, func() bool { return layout.HasMagic(f, info.Size()) }); err != nil {
		return err
	}
	// The repair changes the file's times, which costs the next Open after a crash a full check. So
	// the keys are checked first. The other checks must follow the repair: they read pages, which
	// could make the kernel evict those that are not on the disk.
	if !o.withoutKeys {
		if err := found.identity.CheckKeys(o.keys); err != nil {
			return err
		}
	}
	if !o.readOnly {
		if err := found.identity.CheckCurrentKey(o.keys); err != nil {
			return err
		}
		if err := unwritten.Heal(f, o.seams.syncFile, o.logger); err != nil {
			return err
		}
	}
	found.journal.ID = found.identity.ID
	rep.Identity = found.identity.Public(top.Mark)
	rep.Identity.Copied = found.copied
	found.clean = layout.ParseMark(top.Mark) != layout.MarkOpen
	latest := metas.Newest()
	found.end = int64(latest.Pages) * int64(latest.PageSize)
	found.session = top.Session
	found.changed = system.ChangeTime(info)
	if needsFullCheck(o, found, &metas) {
		heads := headCheck{o: o, file: f.Name()}
		found.content = buckets.NewContentPass()
		err := pages.Whole(func(bucket string, key, value []byte) {
			heads.see(bucket, key, value)
			found.content.See(bucket, key, value)
		})
		if err != nil {
			return buckets.PageError(err)
		}
		rep.DamagedHeads = heads.damaged
	} else if err := checkBranchPages(pages, o, found.clean); err != nil {
		return buckets.PageError(err)
	}
	seen := pages.Report()
	rep.Clean = found.clean
	rep.MetaDamaged = metas.Damaged()
	rep.Check = engine.PageCheck{Whole: seen.Whole, Pages: int64(seen.Used), Bytes: seen.Bytes, Time: time.Since(began)}
	if rep.MetaDamaged {
		o.logger.Warn("one of the two meta pages is corrupt; using the other one, so the last commit may be missing", "file", f.Name(), "transaction", latest.Tx)
	}
	if o.readOnly {
		return nil
	}
	rep.MetaHealed, err = healMeta(f, latest, o)
	return err
}

// needsFullCheck reports whether Open must read every page and value of a file. The package
// comment lists the checks that take its place otherwise.
func needsFullCheck(o *config, found *fileState, metas *pagecheck.Metas) bool {
	latest := metas.Newest()
	small := int64(latest.Pages)*int64(latest.PageSize) <= o.fullCheckBytes
	mayBeCopiedDuringWrites := !found.original || o.adoptCopy
	// Another program wrote such a file, and bbolt would walk all of its pages.
	lacksFreeList := latest.FreeList == pagecheck.NoFreeList
	olderFormat := upgrade.Needed(&found.identity)
	checkRequested := found.session.Recheck && !o.readOnly
	if small || metas.Damaged() || mayBeCopiedDuringWrites || lacksFreeList || olderFormat || checkRequested {
		return true
	}
	if found.clean {
		return false
	}
	// The file was not closed.
	if o.readOnly || o.acceptLostPages {
		return true
	}
	hostMayHaveCrashed := !found.session.SameBoot(latest.Tx, o.seams.bootID())
	return hostMayHaveCrashed
}

// checkBranchPages checks all branch pages of the B+trees, which are about one page in a hundred.
// They reference every leaf, so this detects a free list that wrongly contains a page in use. The
// first write could destroy such a page.
//
// If the file is read-only, or the previous server has just written the free list while closing the
// file, it checks only the list of buckets and the journal. The other pages are then checked on
// first use; see [proof].
func checkBranchPages(pages *pagecheck.Check, o *config, clean bool) error {
	freeListJustWritten := o.released && clean
	if o.readOnly || freeListJustWritten {
		return pages.Top(nil, string(buckets.Journal))
	}
	return pages.Branches()
}

// headCheck counts the heads that are corrupt or stored under the wrong key. Reading a machine also
// detects a corrupt head. However, if the key itself is corrupt, no read would ever reach the head.
type headCheck struct {
	o       *config
	file    string
	damaged int
}

// headsNamed is the maximum number of corrupt heads that are logged by name.
const headsNamed = 10

func (c *headCheck) see(bucket string, key, value []byte) {
	if bucket != string(buckets.Machines) || value == nil {
		return
	}
	_, err := layout.ParseHead(value, key)
	if err == nil || errors.Is(err, format.ErrNewer) {
		return
	}
	c.damaged++
	if c.damaged <= headsNamed {
		c.o.logger.Warn("machine head is corrupt; reading this machine fails until the head is rewritten, for example by Store.Recover", "file", c.file, "machine", string(key), "error", err)
	}
}
