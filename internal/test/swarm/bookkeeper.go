package swarm

import (
	"context"
	"errors"

	sp "github.com/liap-tui/savepoint"
)

// A bookkeeper stores the book of a projection.
type bookkeeper struct {
	read       func(context.Context) (book, error)
	post       func(context.Context, posting) error
	mayDiverge bool // the position in the book may belong to another timeline than the database
}

// tallyKind is the kind of the one machine that holds the book of the projection "tally".
var tallyKind = sp.Kind[book]{
	Name: "tally", Events: sp.Events[book]{"posting": posting{}}, Unrecorded: true, Strategy: sp.Hybrid,
}

const tallyID = "all"

func (w *world) bookkeeper(name string) bookkeeper {
	if tally := w.tally; name == "tally" {
		return bookkeeper{
			read: func(ctx context.Context) (book, error) {
				st, err := tally.Load(ctx, tallyID)
				return st.Value, err
			},
			post: func(ctx context.Context, p posting) error {
				_, err := tally.Append(ctx, tallyID, p)
				return err
			},
			mayDiverge: w.Imported > 0, // A backup contains the tally as of the same instant.
		}
	}
	return bookkeeper{
		read: func(context.Context) (book, error) {
			w.mu.Lock()
			defer w.mu.Unlock()
			return w.Books[name], nil
		},
		post: func(_ context.Context, p posting) error {
			w.post(name, p)
			return nil
		},
		mayDiverge: w.Restored || w.Imported > 0,
	}
}

// post changes a book in the model. In a child process, the note is the commit.
func (w *world) post(name string, p posting) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.tell(note{Book: name, Posting: &p})
	b := w.Books[name]
	b.post(p)
	w.Books[name] = b
}

// createTally creates the machine of the tally unless it exists.
func (w *world) createTally() {
	if _, err := w.tally.Append(ctx, tallyID, posting{}, sp.IfSeq(0)); !errors.Is(err, sp.ErrConflict) {
		w.must("create the tally", err)
	}
}
