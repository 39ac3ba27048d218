package term

import (
	"io"
	"os"
	"reflect"
	"sync"
)

// Serialize returns the streams of a command in a form that lets any goroutine write to stderr, as
// log messages and progress reports do. A file is returned as it is, because it is safe for
// concurrent use and may be a terminal.
func Serialize(stdout, stderr io.Writer) (out, errs io.Writer) {
	if _, isFile := stderr.(*os.File); isFile {
		return stdout, stderr
	}
	locked := &lockedWriter{w: stderr}
	if reflect.ValueOf(stdout).Comparable() && stdout == stderr {
		return locked, locked
	}
	return stdout, locked
}

type lockedWriter struct {
	mu sync.Mutex
	w  io.Writer
}

func (l *lockedWriter) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.w.Write(b)
}
