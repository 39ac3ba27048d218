package kindnote

import (
	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// ByDefault says that Register has accepted a kind that sets neither Recorded nor Unrecorded, and
// that no release has set Unrecorded since.
var ByDefault = notes.Declare[bool](notes.Spec{Name: record.NoteRecording, What: "whether a kind records by default", IfCorrupt: notes.Ignore})

// OmitEmpty says that a release with unrecorded moves has had the option omitempty in the kind's
// state. Its digests may then differ from those of equal states without that option.
var OmitEmpty = notes.Declare[bool](notes.Spec{Name: record.NoteOmitEmpty, What: "whether a kind has omitted empty fields", IfCorrupt: notes.Ignore})
