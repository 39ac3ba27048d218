package config

import (
	"log/slog"
	"time"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/mirror"
	"github.com/liap-tui/savepoint/report"
)

// Options is converted from the type of the root package, which documents it.
type Options struct {
	ReadOnly         bool
	Shared           bool
	MustExist        bool
	AcceptLossOf     []string
	AcceptLostFields bool
	AcceptLostPages  bool
	AdoptCopy        bool
	LockTimeout      time.Duration
	Strategy         savepoint.Strategy
	Snapshot         SnapshotPolicy
	Retention        RetentionPolicy
	RetainEvery      time.Duration
	RetainUnread     time.Duration
	Hooks            []Hooks
	Archive          archive.Archive
	Mirrors          []mirror.Mirror
	BackupRate       int64
	Encryption       encryption.Keys
	HideIDs          bool
	PlainArchive     bool
	VacuumAtOpen     float64
	KeyStore         keystore.Store
	KeyStoreURL      string
	OnlyUser         bool
	VacuumAtPurge    bool
	Backup           backup.Options
	Admin            bool
	Health           report.HealthLimits
	NoCompression    bool
	MaxEvent         int
	MaxState         int
	Queue            int
	QueueBytes       int64
	Waiting          int
	Cache            CacheOptions
	NoRecoverAll     bool
	RecoverPartial   bool
	NoVerify         bool
	ScrubEvery       time.Duration
	Now              func() time.Time
	Journal          int64
	Logger           *slog.Logger
	Engine           engine.Engine

	Provenance
}

// Hooks is converted from the type of the root package, which documents it.
type Hooks struct {
	Committed   func(report.Write)
	Refused     func(report.Write)
	Snapshot    func(report.Snapshot)
	Recovered   func(report.Recover)
	Quarantined func(kind, id string, why error)
	Stopped     func(why error)
	Health      func() []report.HealthReason
	Violations  func(savepoint.State[savepoint.Doc]) []string
}

// CacheOptions is converted from the type of the root package, which documents it.
type CacheOptions struct {
	Bytes    int64
	Machines int
	TTL      time.Duration
	Off      bool
}

// SnapshotPolicy is converted from the type of the root package, which documents it.
type SnapshotPolicy struct {
	Events  int
	Every   time.Duration
	OnPhase savepoint.Switch
	OnError savepoint.Switch
	OnClose savepoint.Switch
	Keep    int
	MaxAge  time.Duration
}

// RetentionPolicy is converted from the type of the root package, which documents it.
type RetentionPolicy struct {
	MaxRecords   int
	Batch        int
	MaxBytes     int64
	MaxAge       time.Duration
	ArchiveAfter time.Duration
	PurgeAfter   time.Duration
}

// Provenance records where the values of Options came from.
type Provenance struct {
	origins      []origin // oldest first; see Sources
	OnlyExisting bool     // Archive receives no new segments
	WallClock    bool     // Now is time.Now
	DefaultKeep  bool     // Snapshot.Keep was not set

	DefaultEvents bool // Snapshot.Events was not set
}
