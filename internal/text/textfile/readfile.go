package textfile

import (
	"fmt"
	"io"
	"os"
)

// ReadFile is like os.ReadFile, but fails after reading limit bytes of a larger file.
func ReadFile(path string, limit int) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	file, err := io.ReadAll(io.LimitReader(f, int64(limit)+1))
	if err == nil && len(file) > limit {
		return nil, fmt.Errorf("%s is larger than the limit of %d KiB: is it the right file?", path, limit>>10)
	}
	return file, err
}
