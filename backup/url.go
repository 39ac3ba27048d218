package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"strings"
	"sync"

	"github.com/liap-tui/savepoint/internal/atomicfile"
)

// schemes maps a URL scheme to the function that was registered for it.
var schemes sync.Map

// Register makes [At], and with it Options.URL, accept the URLs of a scheme. Importing the module
// github.com/liap-tui/savepoint/s3 registers "s3". A later call for a scheme replaces the earlier
// one.
//
// The function open should send no request, so that a server can start while the store is down. If
// the Target is a [Swapper], the backup has a lease.
func Register(scheme string, open func(url string) (Target, error)) {
	schemes.Store(strings.ToLower(scheme), open)
}

// At returns the Target at a URL. The URL file:///mnt/backup/games names a [Dir], which must exist;
// other schemes need [Register]. If the URL is malformed, the error matches fs.ErrInvalid.
func At(address string) (Target, error) {
	u, err := url.Parse(address)
	switch {
	case err != nil || u.Scheme == "" || u.Opaque != "": // err would quote the URL, and any secret in it.
		return nil, settingError("the URL is not valid: use one such as s3://bucket/games or file:///mnt/backup/games, without credentials")
	case u.User != nil:
		return nil, settingError("the URL contains credentials: remove them, and put them in the environment")
	}
	if open, ok := schemes.Load(u.Scheme); ok {
		return open.(func(string) (Target, error))(address)
	}
	switch u.Scheme {
	case "file":
		return dirAt(address)
	case "s3":
		return nil, settingError(`this binary does not support s3:// URLs: add import _ "github.com/liap-tui/savepoint/s3", ` +
			`or, for the savepoint command, run go install github.com/liap-tui/savepoint/s3/cmd/savepoint@latest`)
	}
	return nil, settingError(fmt.Sprintf("the scheme %s:// is unknown: use s3:// or file://, or call backup.Register", u.Scheme))
}

// dirAt returns the directory that a file URL names.
func dirAt(address string) (Target, error) {
	path, ok := atomicfile.PathOfURL(address)
	if !ok {
		return nil, settingError("a file URL must consist of three slashes and a path: use one such as file:///mnt/backup/games")
	}
	// A disk that is not mounted must not look like an empty backup.
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("the directory %s does not exist: create it, or mount its disk", path)
	case err != nil:
		return nil, err
	case !info.IsDir():
		return nil, settingError(path + " is a file: specify a directory")
	}
	return Dir(path), nil
}

// A settingError describes a wrong URL, which no retry will fix.
type settingError string

func (e settingError) Error() string { return string(e) }
func (e settingError) Unwrap() error { return fs.ErrInvalid }

// ErrChanged is matched by the error of a Swap whose object does not have the expected version.
var ErrChanged = errors.New("the object has been changed by another process")

// ErrEmpty is matched by the error of a restore from a target that has answered and contains no
// backup. No other error means that it is safe to start a new database.
var ErrEmpty = errors.New("there is no backup yet")

// ErrStale is matched by the error of savepoint.Open if another server has continued the backup at
// Options.URL since the file was last written.
var ErrStale = errors.New("the backup contains changes that the file lacks")

// A Swapper is a [Target] with conditional writes, on which the lease of Options.URL depends. A
// Read must observe every Swap that returned before it began.
type Swapper interface {
	// Read returns a small object and its version, which is never empty. If there is no such
	// object, the error matches fs.ErrNotExist.
	Read(ctx context.Context, name string) (data []byte, version string, err error)
	// Swap stores an object if it has the given version, or, if version is empty, if it does not
	// exist. It returns the new version. If the condition does not hold, the error matches
	// [ErrChanged]. After any other error the object may or may not have been stored.
	Swap(ctx context.Context, name, version string, data []byte) (string, error)
}
