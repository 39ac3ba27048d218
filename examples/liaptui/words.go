package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/liap-tui/savepoint"
)

// complain prints each cause of an error once, and what to do about it.
func complain(w io.Writer, c *config, err error) {
	lines := strings.Split(err.Error(), "\n")
	const most = 4
	for i, line := range lines {
		if i == most {
			fmt.Fprintf(w, "liaptui: and %d more\n", len(lines)-most)
			break
		}
		fmt.Fprintf(w, "liaptui: %s\n", line)
	}
	if what := advice(c, err); what != "" {
		fmt.Fprintf(w, "  %s\n", what)
	}
}

// advice returns what the user can do about an error, or "".
func advice(c *config, err error) string {
	again := "run the same command again: it continues at the last move on disk"
	for _, a := range []struct {
		is   error
		what string
	}{
		{errDiverged, "keep a copy of the file, and check the records listed above: an Apply method has changed, or depends on something other than the game and the event"},
		{savepoint.ErrLocked, "another process is using the file: wait for it to exit, or choose another file with -db"},
		{savepoint.ErrForeign, foreign(c)},
		{savepoint.ErrNewer, "use the newer version that wrote the file, or choose another file with -db"},
		{savepoint.ErrCorrupt, damage(c, err)},
		{savepoint.ErrDiskFull, "free space on the disk, then " + again},
		{savepoint.ErrStopped, "check the disk and that the file is where it was, then " + again},
		{savepoint.ErrInDoubt, "check the disk, then " + again},
		{savepoint.ErrQuarantined, "run -verify to see what is wrong with the game; the other tables were not affected"},
		{fs.ErrNotExist, missing(c)},
		{fs.ErrPermission, "get permission to read and write it, or choose another file with -db"},
	} {
		if errors.Is(err, a.is) {
			return a.what
		}
	}
	return ""
}

// unopened is the error of a file that could not be opened.
type unopened struct{ error }

func (u unopened) Unwrap() error { return u.error }

func damage(c *config, err error) string {
	if _, ok := errors.AsType[unopened](err); ok {
		return "" // The error explains it, and -verify could not open the file either.
	}
	if c.verify {
		return "keep a copy of the file, and restore a backup"
	}
	return "keep a copy of the file; run -verify to see what else is corrupt"
}

func foreign(c *config) string {
	if at, err := os.Stat(c.db); err == nil && at.IsDir() {
		return "" // The error explains it.
	}
	return "choose another file with -db: this one was not modified"
}

func missing(c *config) string {
	if c.verify {
		return "there is nothing to verify yet: play first, without -verify, or choose another file with -db"
	}
	return "create its directory first, or choose another file with -db"
}

// count returns a number and its noun, in the plural unless the number is 1.
func count(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return thousands(int64(n)) + " " + noun
}

// thousands formats 1234567 as 1,234,567.
func thousands(n int64) string {
	s := strconv.FormatInt(n, 10)
	for i := len(s) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

func perSecond(n int64, took time.Duration) int64 {
	return int64(float64(n) / max(took.Seconds(), 0.001))
}

// round rounds d to about three significant digits.
func round(d time.Duration) time.Duration {
	unit := time.Duration(1)
	for d/unit >= 1000 {
		unit *= 10
	}
	return d.Round(unit)
}

func bytesOf(n int64) string {
	if n < 1<<20 {
		return fmt.Sprintf("%.1f KiB", float64(n)/(1<<10))
	}
	return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
}
