// Package sparse writes files with holes, as cp does.
package sparse

import (
	"bytes"
	"errors"
	"os"
)

// WriteFile is like os.WriteFile, but leaves a hole in place of each block of zeros.
func WriteFile(path string, content []byte) error {
	const block = 4096
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	err = f.Truncate(int64(len(content)))
	for at := 0; err == nil && at < len(content); at += block {
		b := content[at:min(at+block, len(content))]
		if bytes.Count(b, []byte{0}) < len(b) {
			_, err = f.WriteAt(b, int64(at))
		}
	}
	return errors.Join(err, f.Close())
}
