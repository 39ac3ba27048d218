package config

import (
	"errors"
	"fmt"
	"iter"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
	"unicode"

	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/text/settings"
	"github.com/liap-tui/savepoint/mirror"
)

// fromVariable returns the origin of an option that the named environment variable has set.
func fromVariable(name string) string { return "variable " + name }

// configure applies the given settings to a copy of base, and returns the copy. The settings all
// come from one file, or all from the environment. The function from describes where a setting was
// given, such as "savepoint.json, line 3".
func configure(base *Options, found []settings.Setting, from func(*settings.Setting) string) (*Options, error) {
	var o Options
	if base != nil {
		o = *base
		o.origins = slices.Clone(o.origins)
	}
	c := configuration{o: &o, all: found}
	var errs []error
	for _, first := range []bool{true, false} { // Apply the preset first, so that the other settings override it.
		for i := range found {
			s := &found[i]
			if (s.Key == "preset") != first || s.Is == settings.Null {
				continue
			}
			before := o.texts()
			sets, err := c.apply(s)
			if err != nil {
				errs = append(errs, fmt.Errorf("%s: %s%w", from(s), named(s), err))
				continue
			}
			o.note(before, sets, from(s))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return nil, savepoint.Outward(err)
	}
	return &o, nil
}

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
	{"snapshot.max_per_state", "MAX_SNAPSHOTS_PER_STATE", "Snapshot.Keep", numbered(func(o *Options) *int { return &o.Snapshot.Keep })},
	{"snapshot.compression", "SNAPSHOT_COMPRESSION", "NoCompression", switched(func(o *Options) *bool { return &o.NoCompression })},
	{"snapshot.retention_days", "SNAPSHOT_RETENTION_DAYS", "Snapshot.MaxAge", durationSetting(24*time.Hour, func(o *Options) *time.Duration { return &o.Snapshot.MaxAge })},
	{"snapshot.stores", "SNAPSHOT_STORES", "Mirrors", nil}, // a list: configuration.mirrors
	{"event_sourcing.max_events", "MAX_EVENTS_PER_STATE", "Retention.MaxRecords", limitSetting(numbered(func(o *Options) *int { return &o.Retention.MaxRecords }))},
	{"event_sourcing.compact_after", "EVENT_COMPACT_THRESHOLD", "Retention.Batch", numbered(func(o *Options) *int { return &o.Retention.Batch })},
	{"event_sourcing.retention_days", "EVENT_RETENTION_DAYS", "Retention.MaxAge", limitSetting(durationSetting(24*time.Hour, func(o *Options) *time.Duration { return &o.Retention.MaxAge }))},
	{"event_sourcing.archive_after_hours", "COMPLETED_GAME_RETENTION_HOURS", "Retention.ArchiveAfter", limitSetting(durationSetting(time.Hour, func(o *Options) *time.Duration { return &o.Retention.ArchiveAfter }))},
	{"event_sourcing.purge_after_days", "PURGE_AFTER_DAYS", "Retention.PurgeAfter", limitSetting(durationSetting(24*time.Hour, func(o *Options) *time.Duration { return &o.Retention.PurgeAfter }))},
	{"cache.enabled", "CACHE_ENABLED", "Cache.Off", switched(func(o *Options) *bool { return &o.Cache.Off })},
	{"cache.size", "CACHE_SIZE", "Cache.Machines", numbered(func(o *Options) *int { return &o.Cache.Machines })},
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
	{"recovery.enabled", "RECOVERY_ENABLED", "NoRecoverAll", switched(func(o *Options) *bool { return &o.NoRecoverAll })},
	{"recovery.auto_recover", "AUTO_RECOVERY", "NoRecoverAll", switched(func(o *Options) *bool { return &o.NoRecoverAll })},
}

// named formats a setting and its value for an error message.
func named(s *settings.Setting) string {
	if s.Is == settings.Nested {
		return s.Key + " has an object, a list or null in its list: "
	}
	if s.Is == settings.List {
		list := make([]string, len(s.List))
		for i := range list {
			list[i] = settings.Redact(s.List[i])
		}
		return fmt.Sprintf("%s is %q: ", s.Key, list)
	}
	return fmt.Sprintf("%s is %q: ", s.Key, settings.Redact(s.Text))
}

// configuration applies the settings from one file, or from the environment, to an Options.
type configuration struct {
	o   *Options
	all []settings.Setting

	recovery bool // one of the two recovery settings has been applied
}

// apply applies one setting. If the setting always assigns one particular field of Options, sets is
// the name of that field, so that Sources can credit the setting even if the value did not change.
func (c *configuration) apply(s *settings.Setting) (sets string, err error) {
	switch s.Key {
	case "preset":
		p, ok := presets[s.Text]
		if !ok {
			return "", fmt.Errorf("use one of %q", presetNames())
		}
		c.o.Strategy = p.Strategy
		c.o.Snapshot = p.Snapshot
		c.o.Retention = p.Retention
		c.o.Cache = p.Cache
		return "", nil
	case "recovery.strategies":
		return "RecoverPartial", c.recoveryStrategies(s)
	case "event_sourcing.enabled":
		return "", c.eventSourcing(s)
	case "snapshot.stores":
		return "Mirrors", c.mirrors(s)
	case "event_sourcing.stores":
		if s.Is == settings.Nested || len(s.List) > 0 || s.Text != "" {
			return "", errEventStores
		}
		return "", nil
	}
	i := slices.IndexFunc(Configurable, func(known setting) bool { return known.Key == s.Key })
	if i < 0 {
		return "", errors.New(unknownSetting(s.Key))
	}
	if s.Is != settings.Scalar {
		return "", errors.New("use a single value, not a list")
	}
	sets = Configurable[i].Field
	off := c.recovery && c.o.NoRecoverAll
	err = Configurable[i].set(c.o, s.Text)
	if sets == "NoRecoverAll" {
		c.recovery = true
		c.o.NoRecoverAll = c.o.NoRecoverAll || off // either of the two switches it off
	}
	return sets, err
}

// fileOnly lists the keys of the settings that have no variable.
var fileOnly = []string{"preset", "event_sourcing.enabled", "event_sourcing.stores", "recovery.strategies"}

// The advice for the two settings called "stores". Other libraries describe a store with an object.
var (
	errEventStores    = errors.New(`remove "stores" from "event_sourcing": all events are in the database file, and backup.url copies them elsewhere`)
	errSnapshotStores = errors.New(`write "stores": ["/mnt/other/games"] to mirror the snapshots in a directory, or remove "stores": snapshots are always in the database file`)
)

func unknownSetting(key string) string {
	switch {
	case strings.HasPrefix(key, "event_sourcing.stores."):
		return errEventStores.Error()
	case strings.HasPrefix(key, "snapshot.stores."):
		return errSnapshotStores.Error()
	}
	known := slices.Clone(fileOnly)
	for _, s := range Configurable {
		known = append(known, s.Key)
	}
	if slices.ContainsFunc(known, func(k string) bool { return strings.HasPrefix(k, key+".") }) {
		return `this is a group of settings: put its settings in {}, as in {"cache": {"size": 1000}}`
	}
	if near := settings.Nearest(key, known); near != "" {
		return "unknown setting: did you mean " + near + "?"
	}
	slices.Sort(known)
	return "unknown setting: use one of " + strings.Join(known, ", ")
}

// mirrors sets Options.Mirrors from a list of directories. It rejects a name without a path
// separator. Such a path would depend on the working directory, and a user who writes "memory" or
// "filesystem" does not mean a directory.
func (c *configuration) mirrors(s *settings.Setting) error {
	paths := s.List
	if s.Is == settings.Nested {
		return errSnapshotStores
	}
	if strings.Contains(s.Text, "://") { // SplitList would cut it at the colon.
		return errURLForPath
	}
	if s.Is != settings.List {
		paths = filepath.SplitList(s.Text)
	}
	var all []mirror.Mirror
	for _, path := range paths {
		if !strings.ContainsAny(path, `/\`) {
			return fmt.Errorf("%q is not a directory path: use one such as /mnt/other/games, or remove it, because snapshots are always in the database file", path)
		}
		if err := checkPath(path); err != nil {
			return err
		}
		all = append(all, mirror.Dir(path))
	}
	c.o.Mirrors = all
	return nil
}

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

// eventSourcing applies the setting event_sourcing.enabled, by selecting a strategy that does or
// does not store events. If the same file also sets the strategy, it only checks that the two
// settings agree.
func (c *configuration) eventSourcing(s *settings.Setting) error {
	on, err := strconv.ParseBool(s.Text)
	if err != nil {
		return errTrueOrFalse
	}
	if i := slices.IndexFunc(c.all, func(o settings.Setting) bool { return o.Key == "strategy" && o.Is != settings.Null }); i >= 0 {
		if name := c.all[i].Text; on == (name == savepoint.SnapshotOnly.String()) {
			return fmt.Errorf("conflicts with strategy %s on line %d: remove one of the two settings", name, c.all[i].Line)
		}
		return nil
	}
	if !on {
		c.o.Strategy = savepoint.SnapshotOnly
	} else if c.o.Strategy == savepoint.SnapshotOnly {
		c.o.Strategy = savepoint.Hybrid
	}
	return nil
}

// recoveryStrategies applies the setting recovery.strategies, a list of ways to rebuild a machine.
// The list must follow the fixed order "latest", "snapshot", "before_error". The first two are
// always used. "before_error" discards records, so it is enabled only if it is listed.
//
// "event_sourced" and "hybrid" stand for a replay without and with a snapshot. Every rebuild tries
// those too, so they may be anywhere before "before_error".
func (c *configuration) recoveryStrategies(s *settings.Setting) error {
	if s.Is != settings.List {
		return errors.New(`use a list: ["latest", "snapshot"]`)
	}
	order := []string{"latest", "snapshot", "before_error"}
	replays := []string{savepoint.EventSourced.String(), savepoint.Hybrid.String()}
	at, partial := -1, false
	for _, name := range s.List {
		i := slices.Index(order, strings.ToLower(name))
		isReplay := slices.Contains(replays, strings.ToLower(name))
		switch {
		case isReplay && partial:
			return fmt.Errorf(`"before_error" is the last resort: move %q before it`, name)
		case isReplay:
			continue
		case i < 0:
			return fmt.Errorf("%q is not one of %q; to recover to another point, call Store.Recover from the application", name, slices.Concat(order, replays))
		case i <= at:
			return fmt.Errorf("the order is always %q: move %q to its place in that order, and list it only once", order, name)
		}
		at = i
		partial = order[i] == "before_error"
	}
	c.o.RecoverPartial = partial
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

// numbered returns the setter for an integer field.
func numbered(field func(o *Options) *int) func(*Options, string) error {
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

// switched returns the setter for a boolean field that disables a feature. It stores the opposite
// of the setting.
func switched(off func(o *Options) *bool) func(*Options, string) error {
	return func(o *Options, text string) error {
		on, err := strconv.ParseBool(text)
		if err != nil {
			return errTrueOrFalse
		}
		*off(o) = !on
		return nil
	}
}

// origin records where the value of a field comes from.
type origin struct {
	field string // "Snapshot.Every"
	value string // the field's value at that time
	from  string
}

// texts returns the nonzero fields as strings, by name.
func (o *Options) texts() map[string]string {
	texts := map[string]string{}
	for name, v := range o.fields() {
		if text := fieldText(v); text != "" {
			texts[name] = text
		}
	}
	return texts
}

// note records, for Sources, which fields of o a setting has set. The argument from describes where
// the setting was given. It becomes the origin of these fields:
//   - the field whose name is in the argument sets;
//   - every field that has changed since o.texts returned the map before.
func (o *Options) note(before map[string]string, sets, from string) {
	for name, v := range o.fields() {
		if text := fieldText(v); name == sets || text != before[name] {
			o.origins = append(o.origins, origin{name, text, from})
		}
	}
}

// fields yields the name and value of each exported field of o. For a field that is a struct, it
// yields the struct's fields instead, with names such as "Snapshot.Every".
func (o *Options) fields() iter.Seq2[string, reflect.Value] {
	return func(yield func(string, reflect.Value) bool) {
		v := reflect.ValueOf(o).Elem()
		for i := range v.NumField() {
			f := v.Type().Field(i)
			if f.Anonymous {
				continue
			}
			if f.Type.Kind() != reflect.Struct {
				if !yield(f.Name, v.Field(i)) {
					return
				}
				continue
			}
			for j := range f.Type.NumField() {
				if !yield(f.Name+"."+f.Type.Field(j).Name, v.Field(i).Field(j)) {
					return
				}
			}
		}
	}
}

// fieldText formats the value of a field for display. It returns "" for the zero value.
func fieldText(v reflect.Value) string {
	switch {
	case v.IsZero():
		return ""
	case v.Kind() == reflect.Func, v.Kind() == reflect.Interface, v.Kind() == reflect.Pointer, v.Kind() == reflect.Slice:
		return "set"
	case v.CanInt() && v.Int() < 0:
		return "off"
	case v.Type() == reflect.TypeFor[savepoint.Switch]():
		return "on"
	}
	return settings.Redact(fmt.Sprint(v.Interface()))
}

// Sources implements Options.Sources of the root package.
func (o *Options) Sources() string {
	if o == nil {
		o = &Options{}
	}
	given, used := o.texts(), o.asUsed()
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	for name, v := range used.fields() {
		from := "default"
		if given[name] != "" {
			from = "program"
		}
		for _, s := range o.origins {
			if s.field == name && s.value == given[name] {
				from = s.from
			}
		}
		text := fieldText(v)
		if text == "" {
			text = "-"
		}
		if v.Kind() == reflect.Bool {
			text = strconv.FormatBool(v.Bool())
		}
		if lost, err := kindnote.AcceptsLoss(); name == "AcceptLostFields" && lost && err == nil {
			text, from = "true", "variable "+kindnote.AcceptVariable
		}
		if name == "AcceptLossOf" && os.Getenv(kindnote.AcceptNamedVariable) != "" {
			text, from = "set", "variable "+kindnote.AcceptNamedVariable
		}
		fmt.Fprintf(w, "%s\t%s\t%s\n", name, text, from)
	}
	_ = w.Flush() // a Builder returns no error
	return b.String()
}

// Preset is documented in the root package.
func Preset(name string) (*Options, error) {
	o, ok := presets[name]
	if !ok {
		return nil, savepoint.Outwardf("unknown preset %q: use one of %q", name, presetNames())
	}
	o.note(nil, "", "preset "+name)
	return &o, nil
}

// FromEnv is documented in the root package.
func FromEnv(base *Options) (*Options, error) {
	var found []settings.Setting
	for _, s := range Configurable {
		if text := os.Getenv(s.Variable); text != "" {
			found = append(found, settings.Setting{Key: s.Key, Text: text})
		}
	}
	return configure(base, found, func(s *settings.Setting) string {
		i := slices.IndexFunc(Configurable, func(c setting) bool { return c.Key == s.Key })
		return fromVariable(Configurable[i].Variable)
	})
}

// FromFile is documented in the root package.
func FromFile(path string, base *Options) (*Options, error) {
	file, err := settings.ReadFile(path)
	if err != nil {
		return nil, savepoint.Outwardf("settings: %w", err)
	}
	found, err := settings.Parse(file)
	if err != nil {
		return nil, savepoint.Outwardf("settings: %s: %w", path, err)
	}
	return configure(base, found, func(s *settings.Setting) string { return fmt.Sprintf("%s, line %d", path, s.Line) })
}
