package kindnote

import (
	"context"
	"crypto/rand"
	"slices"

	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// maxPrograms is how many programs a kind remembers.
const maxPrograms = 16

// Programs records which programs have registered a kind. Unlike a [Note], it is stored at once, so
// it also exists for a kind that has never had a machine.
type Programs struct {
	// Accepted identifies the latest programs, oldest first.
	Accepted []string
	// Relabeled is the time, in Unix microseconds, up to which machines may have been stored with
	// the results of another Labels function. It is 0 if no such change has been found.
	Relabeled int64
	// Introducer identifies the process that was the last to add a program to Accepted.
	Introducer string
}

// thisProcess is this process's value for Programs.Introducer.
var thisProcess = rand.Text()

var programsNote = notes.Declare[Programs](notes.Spec{Name: record.NotePrograms, What: "the list of the programs that have registered a kind", IfCorrupt: notes.Ignore})

// ReadPrograms returns the programs of the kind with the given stored name.
func ReadPrograms(ctx context.Context, s notes.Store, kind string) (Programs, error) {
	return programsNote.Of(kind).Read(ctx, s)
}

// IsLatest reports whether a program is the last one to have registered the kind.
func (p Programs) IsLatest(program string) bool {
	return len(p.Accepted) > 0 && p.Accepted[len(p.Accepted)-1] == program
}

// IntroducedHere reports whether this process was the last to add a program.
func (p Programs) IntroducedHere() bool { return p.Introducer == thisProcess }

// AddProgram records that a program has registered a kind, and raises Relabeled to the given time.
func AddProgram(ctx context.Context, s notes.Store, kind, program string, relabeled int64) error {
	return programsNote.Of(kind).Update(ctx, s, func(p *Programs) error {
		if !slices.Contains(p.Accepted, program) {
			p.Introducer = thisProcess
		}
		all := append(slices.DeleteFunc(p.Accepted, func(other string) bool { return other == program }), program)
		p.Accepted = all[max(0, len(all)-maxPrograms):]
		p.Relabeled = max(p.Relabeled, relabeled)
		return nil
	})
}
