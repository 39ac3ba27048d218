package record

// The strings in this file are stored in databases, so they are part of the file format and must
// never change, even where they read like prose. docs/FORMAT.md lists them, and TestStoredStrings
// pins them. Do not use them to build messages.

// Names of the library's own events.
const (
	Replaced = "_replaced" // holds the full state; its reason says why
	Deleted  = "_deleted"
	Marked   = "_marked"
)

// Names that package keep stores.
const (
	Changed    = "changed" // the event that holds a patch
	GraphShape = "_graph"  // in a kind's note, the event name of the shapes of its games
)

// Reasons of a record. Restored, Rebuilt, Forked and Migrated are also reasons of snapshots.
const (
	Saved    = "saved"
	Restored = "restored"
	Rebuilt  = "rebuilt"
	Forked   = "forked"
	Migrated = "migrated"
	Created  = "created"
	Redacted = "redacted"
)

// Reasons of a snapshot, unless the caller gives one.
const (
	SnapshotBase            = "base"
	SnapshotCompacted       = "compacted"
	SnapshotRepaired        = "repaired"
	SnapshotByHand          = "by hand"
	SnapshotEveryWrite      = "every write"
	SnapshotRevision        = "revision"
	SnapshotEvents          = "events"
	SnapshotReplayTime      = "replay time"
	SnapshotInterval        = "interval"
	SnapshotPhase           = "phase"
	SnapshotError           = "error"
	SnapshotAsked           = "asked"
	SnapshotClose           = "close"
	SnapshotBeforeMigration = "before a migration"
	SnapshotBeforeRollback  = "before a rollback"
)

// Points, as the field To of a recovery report stores them. Redo recognizes undos and redos by
// PointBeforeLast and PointBeforeUndo. Those with a verb are formats for fmt.Sprintf.
const (
	PointBeforeLast   = "before the last event"
	PointBeforeUndo   = "before the last undo"
	PointBeforeError  = "before the error"
	PointLatest       = "latest"
	PointSeq          = "seq %d"
	PointTime         = "time %s"
	PointSnapshot     = "snapshot %d"
	PointRevision     = "revision %d"
	PointRevisionName = "revision %q"
)

// Where a replay started, as the field Source of a recovery report stores it. SourceMirror and
// SourceBackup are also reasons of snapshots.
const (
	SourceSnapshot = "snapshot"
	SourceNew      = "new"
	SourceReplaced = "replaced"
	SourceMirror   = "mirror"
	SourceBackup   = "backup"
)

// Metadata that the library and its command add to their own writes.
const (
	TagRollback         = "rollback"         // of the snapshot before a rollback
	TagNondeterministic = "nondeterministic" // and reason, of a snapshot that no replay reproduces
	BecauseRecoverAll   = "recover all"
	ActorAdmin          = "admin"
)

// Causes of the records that migrations write, as formats for fmt.Sprintf. After a rollback with
// Restore, CauseRestored and a seq follow CauseMigrated; undo reads that seq.
const (
	CauseMigrated = "from version %s to %s"
	CauseRestored = ": restored from record "
)

// Names of notes.
const (
	NoteKinds   = "kinds"
	NoteKind    = "kind/" // followed by the name of the kind
	NoteFeed    = "feed/" // followed by the name of the reader
	NoteAges    = "ages"
	NoteMirrors = "mirrors"
	NoteOutside = "outside"
	NoteScrub   = "scrub"
	NoteDamages = "damages"
	NoteIDs     = "\x00ids"

	NoteProjections = "projections"
	NotePurges      = "purges"
	NoteTimeline    = "timeline"
	NoteDowntime    = "downtime"
	NoteChosen      = "chosen"
	NoteBackupURL   = "backup-url"
	NoteKeyStoreURL = "key-store-url"
	NoteLease       = "lease/" // followed by the name of a projection

	NotePlay     = "play/"     // followed by a number, a slash and the name of the kind
	NoteProgress = "progress/" // followed by the name of the kind
)

// Names of the events of package document.
const (
	DocumentTransition = "transition"
	DocumentUpdate     = "update"
)
