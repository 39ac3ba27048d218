package offsite

import (
	"errors"
	"io/fs"
	"os"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
)

// ResolveDirectory replaces o.Directory with the URL that it stands for, given the path of the
// database file. If the URL's directory is missing, a server creates it, unless the file has used
// it before: then its disk is not mounted. A caller that is not a server gets no backup.
func ResolveDirectory(o *backup.Options, path string, server bool) {
	if o.Directory == "" {
		return
	}
	o.URL, o.Directory = o.WithDefaults(path).URL, ""
	dir, ok := atomicfile.PathOfURL(o.URL)
	if _, err := os.Stat(dir); !ok || !errors.Is(err, fs.ErrNotExist) {
		return
	}
	if !server {
		*o = backup.Options{}
	} else if last := localLeaseFile(atomicfile.Abs(path)); last.Location != o.URL {
		_ = atomicfile.Mkdir(dir) // Site.checkMounted reports a missing directory.
	}
}
