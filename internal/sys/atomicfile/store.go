package atomicfile

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
)

// Store keeps named values as files under the directory Dir. Package is the name of the calling
// package, with which the error for an invalid name begins. The methods of Store may be called
// concurrently, but not for the same name.
type Store struct{ Dir, Package string }

// Path returns the path of a value's file.
func (s Store) Path(name string) (string, error) {
	local := filepath.FromSlash(name)
	if !filepath.IsLocal(local) || strings.HasPrefix(filepath.Base(local), ".") {
		return "", fmt.Errorf("%s: %q is not a valid file name inside the directory", s.Package, name)
	}
	return filepath.Join(s.Dir, local), nil
}

// Put stores a value atomically and durably, using [Write].
func (s Store) Put(_ context.Context, name string, value []byte) error {
	path, err := s.Path(name)
	if err != nil {
		return err
	}
	return Write(path, func(w io.Writer) error {
		_, err := w.Write(value)
		return err
	})
}

// Get returns a value. The error matches fs.ErrNotExist if there is none.
func (s Store) Get(_ context.Context, name string) ([]byte, error) {
	path, err := s.Path(name)
	if err != nil {
		return nil, err
	}
	return os.ReadFile(path)
}

// Delete removes a value durably, using [Remove].
func (s Store) Delete(_ context.Context, name string) error {
	path, err := s.Path(name)
	if err != nil {
		return err
	}
	return Remove(path)
}
