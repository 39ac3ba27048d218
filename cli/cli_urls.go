package cli

import (
	"flag"
	"fmt"
	"regexp"
	"strings"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/remote/offsite"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
	"github.com/liap-tui/savepoint/internal/sys/beside"
	"github.com/liap-tui/savepoint/internal/text/settings"
)

var (
	// urlStart matches the start of a URL, even if path cleaning has reduced "://" to ":/". It does
	// not match a Windows drive such as "C:/".
	urlStart  = regexp.MustCompile(`^["' ]*[A-Za-z][A-Za-z0-9+.-]+:/`)
	urlInText = regexp.MustCompile(`:/[^\s"]+`)
	pathArg   = regexp.MustCompile(`\w\.\w|directory`)
)

func isURL(place string) bool { return strings.Contains(place, "://") || urlStart.MatchString(place) }

// rejectURLs returns an error if an argument or a flag that names a file is a URL.
func (c *call) rejectURLs(f *flag.FlagSet, about string) (err error) {
	reject := func(name, value string) {
		if err == nil && isURL(value) {
			err = usageErrorf("%s%s takes a path, not a URL: a backup's URL goes in -from or BACKUP_URL, and a key store's in -key-store or KEY_STORE_URL", about, name)
		}
	}
	for i, name := range strings.Fields(c.command.args) {
		if pathArg.MatchString(name) && (i > 0 || !c.onShard()) {
			reject(name, c.arg(i))
		}
	}
	f.Visit(func(one *flag.Flag) {
		if kind, _ := flag.UnquoteUsage(one); kind == "file" {
			reject("-"+one.Name, one.Value.String())
		}
	})
	return err
}

// withoutSecrets hides the credentials in all URLs that a message contains. Any message may contain
// a URL, because messages quote the user's arguments.
func withoutSecrets(text string) string {
	return urlInText.ReplaceAllStringFunc(text, func(url string) string {
		if strings.HasPrefix(url, ":///") {
			return url
		}
		if !strings.HasPrefix(url, "://") {
			return ":/" + strings.TrimPrefix(settings.Redact("://"+url[len(":/"):]), "://")
		}
		return settings.Redact(url)
	})
}

// targetOf returns the continuous backup that the settings name for the file at path, or nil.
func targetOf(o *savepoint.Options, path string) (backup.Target, error) {
	if o.Backup.URL == "" {
		if dir, ok := atomicfile.PathOfURL(o.Backup.WithDefaults(path).URL); ok {
			return backup.Dir(dir), nil // No server may have created it yet.
		}
		return o.Backup.Target, nil
	}
	t, err := backup.At(o.Backup.URL)
	if err != nil {
		return nil, fmt.Errorf("backup URL: %w", err)
	}
	return t, nil
}

// localArchive returns the archive directory next to the file at path, and whether it exists. A
// shard has none.
func localArchive(path string) (a archive.Archive, exists bool) {
	if isURL(path) {
		return nil, false
	}
	local := beside.Locate(path).Archive()
	return archive.Dir(local.Dir()), local.Exists()
}

// connectNewArchive does for an archive that a command has just created what Open does for one that
// exists.
func (c *call) connectNewArchive(path string) {
	a := beside.Locate(path).Archive()
	if !a.Exists() {
		return
	}
	if err := a.Connect(false); err != nil {
		c.warn("cannot link to the new archive, so it may not be found by the file's other path: " + err.Error())
	}
	if a.OutsideMount() {
		c.warn("only the database file is mounted, so the new archive " + a.Dir() + " would be lost with the container: mount the file's directory instead")
	}
}

// archiveOf returns the archive of the file at path, or nil if there is none. An archive directory
// next to the file takes precedence over the archive under the backup's URL. If that directory
// exists, no server has moved its records to the backup's archive yet.
func archiveOf(o *savepoint.Options, path string) (archive.Archive, error) {
	if local, exists := localArchive(path); exists && o.Archive == nil {
		return local, nil
	}
	resolved := *o
	offsite.ResolveDirectory(&resolved.Backup, path, false)
	return namedArchive(&resolved)
}

// namedArchive returns the archive that the settings name, or nil if they name none.
func namedArchive(o *savepoint.Options) (archive.Archive, error) {
	if o.Archive != nil || o.Backup.URL == "" {
		return o.Archive, nil
	}
	a, err := offsite.Archive(o.Backup.URL)
	if err != nil {
		return nil, fmt.Errorf("backup URL: %w", err)
	}
	return a, nil
}
