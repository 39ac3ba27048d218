package dbtest

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint/archive"
)

// Shelf is an archive in memory; OnPut, if not nil, is called before each Put and may fail it.
type Shelf struct {
	Chapters map[string]*archive.Segment
	OnPut      func(*archive.Segment) error
}

func NewShelf() *Shelf { return &Shelf{Chapters: map[string]*archive.Segment{}} }

func (a *Shelf) Put(_ context.Context, c *archive.Segment) error {
	if a.OnPut != nil {
		if err := a.OnPut(c); err != nil {
			return err
		}
	}
	a.Chapters[fmt.Sprint(c.Kind, c.ID, c.To, c.Digest)] = c
	return nil
}

func (a *Shelf) Get(_ context.Context, kind, id string, to uint64, digest string) (*archive.Segment, error) {
	if c := a.Chapters[fmt.Sprint(kind, id, to, digest)]; c != nil {
		return c, nil
	}
	return nil, archive.ErrNotFound
}
