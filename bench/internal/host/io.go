package host

import (
	"fmt"
	"os"
)

// IO returns the bytes that system calls have returned to this process so far, and those that it
// has passed to them. Pages of a mapped file do not count. Only Linux reports these numbers.
func IO() (read, written int64, err error) {
	text, err := os.ReadFile("/proc/self/io")
	if err != nil {
		return 0, 0, err
	}
	_, err = fmt.Sscanf(string(text), "rchar: %d\nwchar: %d", &read, &written)
	return read, written, err
}
