package offsite

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
)

// uploadedSuffix marks a local archive that has been uploaded and verified, and is being removed.
const uploadedSuffix = ".savepoint-uploaded"

// retireDir removes an archive directory that has been uploaded, because no purge or redaction
// would reach it. It renames the directory first, so that a crash cannot bring erased segments back
// into the archive. If check fails after that, the directory gets its name back.
//
// A symbolic link is only renamed, because another database may use the directory behind it.
func (s *Site) retireDir(local string, check func() error) error {
	renamed := local + uploadedSuffix
	target, notLink := os.Readlink(local)
	if notLink == nil {
		renamed = local + ".uploaded-" + time.Now().UTC().Format("20060102T150405.000")
	}
	err := atomicfile.InDir(filepath.Dir(local), func() error {
		if err := os.Rename(local, renamed); err != nil {
			return fmt.Errorf("%w: the archive has been uploaded to the backup location, but its local directory cannot be renamed to mark it as uploaded; move the directory away yourself: %w", fs.ErrInvalid, err)
		}
		if err := check(); err != nil {
			return errors.Join(fmt.Errorf("the backup location's archive is unreadable without %s; if it is a link to that directory, remove the link: %w", local, err), os.Rename(renamed, local))
		}
		return nil
	})
	switch {
	case err != nil:
		return err
	case notLink == nil:
		s.log.Warn("the archive has been uploaded to the backup location, and Purge no longer erases data from the directory behind its link: remove that directory, unless another database uses it",
			"link", renamed, "directory", target)
	default:
		s.removeUploaded(local)
		s.log.Warn("the archive has been uploaded to the backup location, and is no longer next to the file", "from", local)
	}
	return nil
}

// removeUploaded removes what retireDir has left of an archive directory, if anything.
func (s *Site) removeUploaded(local string) {
	if err := os.RemoveAll(local + uploadedSuffix); err != nil {
		s.log.Warn("cannot remove the local copy of the uploaded archive, which keeps erased data; the next start tries again", "error", err)
	}
}
