package watch

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"

	"github.com/liap-tui/savepoint/internal/bolt/pagecheck"
)

// MetaPage remembers the bytes of the latest transaction's meta page. If the file's bytes differ,
// another program has overwritten the file, for example by copying a backup over a database that is
// in use. Any further write would then be lost or would corrupt the file.
type MetaPage struct {
	Path string                // for errors
	Tx   atomic.Uint64         // the page's transaction ID
	Gone atomic.Pointer[error] // the error that check returned on finding the file overwritten
	mu   sync.Mutex
	meta *pagecheck.Meta // nil before the first transaction
	have [pagecheck.MetaEnd]byte
}

// Follow remembers the meta page that a transaction has just written. The next transaction writes
// the other meta page, so this one stays in the file until Follow is called again.
//
// If the previously remembered page is no longer in the file, another program overwrote the file
// during the transaction. In that case follow keeps the previous page, so that every later check
// fails.
func (p *MetaPage) Follow(f *os.File) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.compare(f) == nil {
		metas := pagecheck.ReadMetas(f)
		p.meta = metas.Newest()
		if p.meta != nil {
			p.Tx.Store(p.meta.Tx)
		}
	}
}

// Check returns an error if the file no longer contains the remembered meta page. It costs one
// system call.
func (p *MetaPage) Check(f *os.File) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	err := p.compare(f)
	if errors.Is(err, errOverwritten) {
		p.Gone.CompareAndSwap(nil, &err)
	}
	return err
}

var errOverwritten = errors.New("another program has overwritten")

// compare implements Check. The caller must hold mu.
func (p *MetaPage) compare(f *os.File) error {
	if p.meta == nil {
		return nil
	}
	if _, err := f.ReadAt(p.have[:], p.meta.At); err != nil {
		return fmt.Errorf("%s cannot be read: %w", p.Path, err)
	}
	if !bytes.Equal(p.have[:], p.meta.Raw[:]) {
		return fmt.Errorf("%w %s", errOverwritten, p.Path)
	}
	return nil
}
