package bolt

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/liap-tui/savepoint/internal/bolt/pagecheck"
	"github.com/liap-tui/savepoint/internal/bolt/system"
)

// fileName tracks the path at which the next Open must find the file. A file that is removed,
// renamed or replaced while it is open can still be written, but a process that opens the path
// later would see none of those writes. Each write is therefore acknowledged only after checking
// that the path still refers to the file.
//
// The path may be a symbolic link. It is absolute, so it does not depend on the working directory.
// Code that deliberately replaces the file calls keep again, while holding all the locks under
// which writes are acknowledged.
type fileName struct {
	path   string
	file   *os.File
	id     system.FileID // identifies file
	log    *slog.Logger
	size   atomic.Int64 // a lower bound on the file's size
	unseen atomic.Bool  // a stat of the path has failed, and that was logged
}

// keep records f as the file that must stay at path.
func (n *fileName) keep(path string, f *os.File) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if n.path, err = filepath.Abs(path); err != nil {
		return err
	}
	n.file = f
	n.id = system.IDOf(info)
	return nil
}

// check returns the reason why the next Open would not find the file, or nil if it would. It costs
// one system call.
func (n *fileName) check() error {
	if n.id.IsAt(n.path, n.size.Load()) { // load the size first, because it only grows
		return nil
	}
	return n.diagnose()
}

// diagnose is the slow path of check. It works out what happened to the file, and returns an error
// that describes it. Sometimes the path cannot be examined, for example because a directory's
// permissions have changed or a network is down. That does not show that the file is gone, so
// diagnose returns nil as long as the file still has a hard link.
func (n *fileName) diagnose() error {
	least := n.size.Load()
	open, err := n.file.Stat()
	if err != nil {
		return fmt.Errorf("%s cannot be found: %w", n.path, err)
	}
	at, err := os.Stat(n.path)
	stillAtPath := err == nil && os.SameFile(at, open)
	linked := system.IDOf(open).Linked(&n.id)
	switch {
	case stillAtPath && open.Size() < least:
		return fmt.Errorf("%s was truncated to %d of %d bytes", n.path, open.Size(), least)
	case stillAtPath && linked: // the file system has changed its inode number
		return nil
	case stillAtPath: // through a bind mount or a descriptor
		return fmt.Errorf("%s was removed", n.path)
	case err == nil && linked:
		return fmt.Errorf("%s is now a different file; the database file that is in use was moved to %s", n.path, n.currentPath())
	case err == nil:
		return fmt.Errorf("%s was replaced by another file", n.path)
	case !linked:
		return fmt.Errorf("%s was removed", n.path)
	case system.IsMissingPath(err):
		return fmt.Errorf("%s was renamed to %s", n.path, n.currentPath())
	}
	if !n.unseen.Swap(true) {
		n.log.Warn("cannot stat the file's path; writing continues, but the next Open may not find the file; check the path and its permissions", "file", n.path, "error", err)
	}
	return nil
}

// currentPath returns the current path of the open file for an error message, or "another path" if
// the system does not report it.
func (n *fileName) currentPath() string {
	at, err := os.Readlink(fmt.Sprintf("/proc/self/fd/%d", n.file.Fd()))
	if err == nil && !strings.HasSuffix(at, " (deleted)") {
		return at
	}
	return "another path"
}

// latestPage remembers the bytes of the latest transaction's meta page. If the file's bytes differ,
// another program has overwritten the file, for example by copying a backup over a database that is
// in use. Any further write would then be lost or would corrupt the file.
type latestPage struct {
	path string                // for errors
	tx   atomic.Uint64         // the page's transaction ID
	gone atomic.Pointer[error] // the error that check returned on finding the file overwritten
	mu   sync.Mutex
	meta *pagecheck.Meta // nil before the first transaction
	have [pagecheck.MetaEnd]byte
}

// follow remembers the meta page that a transaction has just written. The next transaction writes
// the other meta page, so this one stays in the file until follow is called again.
//
// If the previously remembered page is no longer in the file, another program overwrote the file
// during the transaction. In that case follow keeps the previous page, so that every later check
// fails.
func (p *latestPage) follow(f *os.File) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.compare(f) == nil {
		metas := pagecheck.ReadMetas(f)
		p.meta = metas.Newest()
		if p.meta != nil {
			p.tx.Store(p.meta.Tx)
		}
	}
}

// check returns an error if the file no longer contains the remembered meta page. It costs one
// system call.
func (p *latestPage) check(f *os.File) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	err := p.compare(f)
	if errors.Is(err, errOverwritten) {
		p.gone.CompareAndSwap(nil, &err)
	}
	return err
}

var errOverwritten = errors.New("another program has overwritten")

// compare implements check. The caller must hold mu.
func (p *latestPage) compare(f *os.File) error {
	if p.meta == nil {
		return nil
	}
	if _, err := f.ReadAt(p.have[:], p.meta.At); err != nil {
		return fmt.Errorf("%s cannot be read: %w", p.path, err)
	}
	if !bytes.Equal(p.have[:], p.meta.Raw[:]) {
		return fmt.Errorf("%w %s", errOverwritten, p.path)
	}
	return nil
}
