package compat

import (
	"context"
	"errors"
	"path/filepath"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
)

// The states in this file contain the library's own types. The names of those types are stored, in
// schemas and in values, so they must not depend on the package that declares the types.

// A Caption encodes itself, so a schema holds its name, with the import path of its type argument.
type Caption[T any] struct{ Text string }

// MarshalText implements [encoding.TextMarshaler].
func (c Caption[T]) MarshalText() ([]byte, error) { return []byte(c.Text), nil }

// UnmarshalText implements [encoding.TextUnmarshaler].
func (c *Caption[T]) UnmarshalText(text []byte) error {
	c.Text = string(text)
	return nil
}

// A Receipt is a state that is changed by events.
type Receipt struct {
	savepoint.Version
	Doc     savepoint.Doc
	Meta    savepoint.Meta
	Head    savepoint.Head
	Earlier savepoint.State[savepoint.Doc]
	Title   Caption[savepoint.Version]
	Footer  Caption[savepoint.State[savepoint.Doc]]
}

// Signed is the event of a Receipt.
type Signed struct{ Title Caption[savepoint.Head] }

// Apply implements [savepoint.Event].
func (e Signed) Apply(r *Receipt, m savepoint.Meta) error {
	r.Earlier.Value = r.Doc
	r.Version = m.Version
	r.Doc = savepoint.Doc{"by": m.Actor}
	r.Meta = savepoint.Meta{Seq: m.Seq, Actor: m.Actor}
	r.Head.Seq = m.Seq
	r.Title.Text = e.Title.Text
	r.Footer.Text += "."
	return nil
}

// A Folder is a state that package keep stores, with the name of each type in Items.
type Folder struct {
	Head  savepoint.Head
	Title Caption[savepoint.Meta]
	Items []any
}

// NewFolder returns the Folder that PlayOwnTypes stores.
func NewFolder() *Folder {
	return &Folder{
		Head:  savepoint.Head{Seq: 7, Version: savepoint.V(1, 2, 3)},
		Title: Caption[savepoint.Meta]{"title"},
		Items: []any{savepoint.OriginAdmin, Caption[savepoint.Doc]{"doc"}, Caption[savepoint.Version]{"version"}},
	}
}

// RegisterOwnTypes registers the kinds of Receipt and Folder.
func RegisterOwnTypes(db *savepoint.DB) (*savepoint.Store[Receipt], *keep.Store[Folder], error) {
	receipts, err := savepoint.Register(db, savepoint.Kind[Receipt]{
		Name:       "receipt",
		Events:     savepoint.Events[Receipt]{"signed": Signed{}},
		Unrecorded: true,
	})
	if err != nil {
		return nil, nil, err
	}
	origin := keep.Convert(
		func(o savepoint.Origin) (int, error) { return int(o), nil },
		func(n int) (savepoint.Origin, error) { return savepoint.Origin(n), nil },
	)
	folders, err := keep.Register(db, keep.Kind[Folder]{
		Name:        "folder",
		Conversions: []keep.Conversion{origin, convertCaption[savepoint.Doc](), convertCaption[savepoint.Version]()},
	})
	return receipts, folders, err
}

func convertCaption[T any]() keep.Conversion {
	return keep.Convert(
		func(c Caption[T]) (string, error) { return c.Text, nil },
		func(text string) (Caption[T], error) { return Caption[T]{text}, nil },
	)
}

// PlayOwnTypes creates a database in dir with the Receipt "r" and the Folder "f", and closes it.
func PlayOwnTypes(ctx context.Context, dir string, o *savepoint.Options) (err error) {
	db, err := savepoint.Open(filepath.Join(dir, File), o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	receipts, folders, err := RegisterOwnTypes(db)
	if err != nil {
		return err
	}
	for _, name := range []string{"ann", "bob"} {
		signed := Signed{Caption[savepoint.Head]{"for " + name}}
		if _, err := receipts.Append(ctx, "r", signed, savepoint.By(name), savepoint.Key(name)); err != nil {
			return err
		}
	}
	if _, err := receipts.Snapshot(ctx, "r"); err != nil {
		return err
	}
	_, err = folders.Save(ctx, "f", NewFolder())
	return err
}
