package kindnote

import (
	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// ByDefault says that Register has accepted a kind that sets neither Recorded nor Unrecorded, and
// that no release has set Unrecorded since.
var ByDefault = notes.Declare[bool](notes.Spec{Name: record.NoteRecording, What: "whether a kind records by default", IfCorrupt: notes.Ignore})
