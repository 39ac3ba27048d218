package config

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/text/settings"
	"github.com/liap-tui/savepoint/mirror"
)

// FromEnv returns a copy of base, which may be nil, with the environment variables applied.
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

// FromFile returns a copy of base, which may be nil, with the settings of a JSON file applied.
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
