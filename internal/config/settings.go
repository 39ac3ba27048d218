package config

import (
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/internal/savepoint"
)

// setting is an option that a file or the environment can set.
type setting struct {
	Key      string // in a file
	Variable string // in the environment
	Field    string // of Options
	set      func(o *Options, text string) error
}

// Configurable lists the settings that have both a key and a variable; see also fileOnly.
var Configurable = []setting{
	{"strategy", "PERSISTENCE_STRATEGY", "Strategy", func(o *Options, text string) error {
		i := slices.Index(savepoint.StrategyNames[:], text)
		if i < 1 {
			return fmt.Errorf("use one of %q", savepoint.StrategyNames[1:])
		}
		o.Strategy = savepoint.Strategy(i)
		return nil
	}},
	{"snapshot.interval", "SNAPSHOT_INTERVAL_SECONDS", "Snapshot.Every", durationSetting(time.Second, func(o *Options) *time.Duration { return &o.Snapshot.Every })},
	{"snapshot.max_per_state", "MAX_SNAPSHOTS_PER_STATE", "Snapshot.Keep", intSetting(func(o *Options) *int { return &o.Snapshot.Keep })},
	{"snapshot.compression", "SNAPSHOT_COMPRESSION", "NoCompression", offSetting(func(o *Options) *bool { return &o.NoCompression })},
	{"snapshot.retention_days", "SNAPSHOT_RETENTION_DAYS", "Snapshot.MaxAge", durationSetting(24*time.Hour, func(o *Options) *time.Duration { return &o.Snapshot.MaxAge })},
	{"snapshot.stores", "SNAPSHOT_STORES", "Mirrors", nil}, // a list: configuration.mirrors
	{"event_sourcing.max_events", "MAX_EVENTS_PER_STATE", "Retention.MaxRecords", limitSetting(intSetting(func(o *Options) *int { return &o.Retention.MaxRecords }))},
	{"event_sourcing.compact_after", "EVENT_COMPACT_THRESHOLD", "Retention.Batch", intSetting(func(o *Options) *int { return &o.Retention.Batch })},
	{"event_sourcing.retention_days", "EVENT_RETENTION_DAYS", "Retention.MaxAge", limitSetting(durationSetting(24*time.Hour, func(o *Options) *time.Duration { return &o.Retention.MaxAge }))},
	{"event_sourcing.archive_after_hours", "COMPLETED_GAME_RETENTION_HOURS", "Retention.ArchiveAfter", limitSetting(durationSetting(time.Hour, func(o *Options) *time.Duration { return &o.Retention.ArchiveAfter }))},
	{"event_sourcing.purge_after_days", "PURGE_AFTER_DAYS", "Retention.PurgeAfter", limitSetting(durationSetting(24*time.Hour, func(o *Options) *time.Duration { return &o.Retention.PurgeAfter }))},
	{"cache.enabled", "CACHE_ENABLED", "Cache.Off", offSetting(func(o *Options) *bool { return &o.Cache.Off })},
	{"cache.size", "CACHE_SIZE", "Cache.Machines", intSetting(func(o *Options) *int { return &o.Cache.Machines })},
	{"cache.ttl", "CACHE_TTL_SECONDS", "Cache.TTL", durationSetting(time.Second, func(o *Options) *time.Duration { return &o.Cache.TTL })},
	{"scrub.interval_hours", "SCRUB_INTERVAL_HOURS", "ScrubEvery", durationSetting(time.Hour, func(o *Options) *time.Duration { return &o.ScrubEvery })},
	{"encryption.key_file", "ENCRYPTION_KEY_FILE", "Encryption", func(o *Options, text string) error {
		o.Encryption = encryption.File(text)
		return checkPath(text)
	}},
	{"encryption.hide_ids", "ENCRYPTION_HIDE_IDS", "HideIDs", boolSetting(func(o *Options) *bool { return &o.HideIDs })},
	{"encryption.plain_archive", "ENCRYPTION_PLAIN_ARCHIVE", "PlainArchive", boolSetting(func(o *Options) *bool { return &o.PlainArchive })},
	{"outside.only_user", "OUTSIDE_ONLY_USER", "OnlyUser", boolSetting(func(o *Options) *bool { return &o.OnlyUser })},
	{"admin.socket", "ADMIN_SOCKET", "Admin", boolSetting(func(o *Options) *bool { return &o.Admin })},
	{"database.must_exist", "DATABASE_MUST_EXIST", "MustExist", boolSetting(func(o *Options) *bool { return &o.MustExist })},
	{"vacuum.at_open", "VACUUM_AT_OPEN", "VacuumAtOpen", func(o *Options, text string) (err error) {
		if o.VacuumAtOpen, err = strconv.ParseFloat(text, 64); err != nil || !(o.VacuumAtOpen > 0 && o.VacuumAtOpen <= 1) {
			o.VacuumAtOpen, err = 0, errors.New("use a fraction greater than 0 and at most 1, such as 0.5")
		}
		return err
	}},
	{"lock.timeout", "LOCK_TIMEOUT_SECONDS", "LockTimeout", durationSetting(time.Second, func(o *Options) *time.Duration { return &o.LockTimeout })},
	{"key_store.url", "KEY_STORE_URL", "KeyStoreURL", func(o *Options, text string) error { o.KeyStoreURL = text; return checkURL(text) }},
	{"backup.url", "BACKUP_URL", "Backup.URL", func(o *Options, text string) error { o.Backup.URL = text; return checkURL(text) }},
	{"backup.lease", "BACKUP_LEASE_SECONDS", "Backup.Lease", func(o *Options, text string) error {
		if text == "off" {
			o.Backup.Lease = -1
			return nil
		}
		if err := durationSetting(time.Second, func(o *Options) *time.Duration { return &o.Backup.Lease })(o, text); err != nil {
			return fmt.Errorf("%w, or off for no lease", err)
		}
		return nil
	}},
	{"backup.strict", "BACKUP_STRICT", "Backup.Strict", boolSetting(func(o *Options) *bool { return &o.Backup.Strict })},
	{"backup.delay", "BACKUP_DELAY_SECONDS", "Backup.Delay", func(o *Options, text string) error {
		n, err := parsePositive(text)
		if err != nil || n > 30 {
			return errors.New("use a number of seconds from 1 to 30")
		}
		o.Backup.Delay = time.Duration(n) * time.Second
		return nil
	}},
	{"backup.directory", "BACKUP_DIRECTORY", "Backup.Directory", func(o *Options, text string) error { o.Backup.Directory = text; return checkPath(text) }},
	{"backup.interval", "BACKUP_INTERVAL_SECONDS", "Backup.Every", durationSetting(time.Second, func(o *Options) *time.Duration { return &o.Backup.Every })},
	{"backup.retention_days", "BACKUP_RETENTION_DAYS", "Backup.KeepFor", durationSetting(24*time.Hour, func(o *Options) *time.Duration { return &o.Backup.KeepFor })},
	{"recovery.enabled", "RECOVERY_ENABLED", "NoRecoverAll", offSetting(func(o *Options) *bool { return &o.NoRecoverAll })},
	{"recovery.auto_recover", "AUTO_RECOVERY", "NoRecoverAll", offSetting(func(o *Options) *bool { return &o.NoRecoverAll })},
}

// fileOnly lists the keys of the settings that have no variable.
var fileOnly = []string{"preset", "event_sourcing.enabled", "event_sourcing.stores", "recovery.strategies"}

var errURLForPath = errors.New("this setting takes a path, not a URL: only BACKUP_URL and KEY_STORE_URL take a URL")

// checkURL returns an error if the text of a setting is not shaped like a URL.
func checkURL(text string) error {
	switch scheme, _, ok := strings.Cut(text, "://"); {
	case text == "":
		return nil
	case strings.TrimSpace(text) != text || strings.ContainsAny(scheme, `"'`):
		return errors.New("remove the quotes or spaces around the URL")
	case !ok:
		return errors.New("use a URL such as s3://bucket/games or file:///mnt/backup/games")
	}
	return nil
}

// checkPath rejects a value that is unlikely to be the intended path, such as one that starts with
// a tilde or a quote. Settings do not pass through a shell, so those characters would become part
// of the name.
func checkPath(path string) error {
	switch first := path[:min(1, len(path))]; {
	case strings.Contains(path, "://"):
		return errURLForPath
	case first == "~":
		return fmt.Errorf("%q begins with ~, which only a shell expands: write the full path", path)
	case first == `"` || first == "'":
		return fmt.Errorf("%q is in quotes, which would become part of the name: remove them", path)
	case strings.TrimSpace(path) != path || strings.ContainsFunc(path, unicode.IsControl):
		return fmt.Errorf("%q has leading or trailing white space, or a control character: remove it", path)
	}
	if before, after, ok := strings.Cut(path, ","); ok && before != "" {
		after = strings.TrimSpace(after)
		if after != "" && (strings.ContainsAny(after[:1], `/\~.`) || filepath.VolumeName(after) != "") {
			return fmt.Errorf("%q is a comma-separated list of paths: separate them with %q, or use a list in a file", path, string(filepath.ListSeparator))
		}
	}
	return nil
}

// parsePositive parses a positive integer.
func parsePositive(text string) (int64, error) {
	n, err := strconv.ParseInt(text, 10, 32)
	if err != nil || n < 1 {
		return 0, fmt.Errorf("use an integer from 1 to %d, written in digits only", math.MaxInt32)
	}
	return n, nil
}

// intSetting returns the setter for an integer field.
func intSetting(field func(o *Options) *int) func(*Options, string) error {
	return func(o *Options, text string) error {
		n, err := parsePositive(text)
		if err == nil {
			*field(o) = int(n)
		}
		return err
	}
}

// durationSetting returns the setter for a duration field that is given as a number of units.
func durationSetting(unit time.Duration, field func(o *Options) *time.Duration) func(*Options, string) error {
	return func(o *Options, text string) error {
		n, err := parsePositive(text)
		if err == nil && n > int64(1<<63-1)/int64(unit) {
			err = fmt.Errorf("use at most %d", int64(1<<63-1)/int64(unit))
		}
		if err == nil {
			*field(o) = time.Duration(n) * unit
		}
		return err
	}
}

// limitSetting wraps the setter for a retention limit, so that its errors say how to have no limit.
func limitSetting(set func(*Options, string) error) func(*Options, string) error {
	return func(o *Options, text string) error {
		if err := set(o, text); err != nil {
			return fmt.Errorf("%w; to turn it off, remove the setting from the environment and the configuration file", err)
		}
		return nil
	}
}

var errTrueOrFalse = errors.New("use true or false")

// boolSetting returns the setter for a boolean field.
func boolSetting(field func(o *Options) *bool) func(*Options, string) error {
	return func(o *Options, text string) error {
		on, err := strconv.ParseBool(text)
		if err != nil {
			return errTrueOrFalse
		}
		*field(o) = on
		return nil
	}
}

// offSetting returns the setter for a boolean field that disables a feature. It stores the opposite
// of the setting.
func offSetting(off func(o *Options) *bool) func(*Options, string) error {
	return func(o *Options, text string) error {
		on, err := strconv.ParseBool(text)
		if err != nil {
			return errTrueOrFalse
		}
		*off(o) = !on
		return nil
	}
}
