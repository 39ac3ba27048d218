package operations_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/table"
)

// documentedVariables lists the environment variables with their documented values and their
// effects.
var documentedVariables = []struct {
	name, value string
	does        func(o *savepoint.Options) bool
}{
	{"PERSISTENCE_STRATEGY", "hybrid", func(o *savepoint.Options) bool { return o.Strategy == savepoint.Hybrid }},
	{"SNAPSHOT_INTERVAL_SECONDS", "300", func(o *savepoint.Options) bool { return o.Snapshot.Every == 5*time.Minute }},
	{"MAX_SNAPSHOTS_PER_STATE", "10", func(o *savepoint.Options) bool { return o.Snapshot.Keep == 10 }},
	{"SNAPSHOT_COMPRESSION", "true", func(o *savepoint.Options) bool { return !o.NoCompression }},
	{"SNAPSHOT_RETENTION_DAYS", "7", func(o *savepoint.Options) bool { return o.Snapshot.MaxAge == 7*24*time.Hour }},
	{"MAX_EVENTS_PER_STATE", "10000", func(o *savepoint.Options) bool { return o.Retention.MaxRecords == 10000 }},
	{"EVENT_COMPACT_THRESHOLD", "1000", func(o *savepoint.Options) bool { return o.Retention.Batch == 1000 }},
	{"EVENT_RETENTION_DAYS", "30", func(o *savepoint.Options) bool { return o.Retention.MaxAge == 30*24*time.Hour }},
	{"PURGE_AFTER_DAYS", "90", func(o *savepoint.Options) bool { return o.Retention.PurgeAfter == 90*24*time.Hour }},
	{"COMPLETED_GAME_RETENTION_HOURS", "24", func(o *savepoint.Options) bool { return o.Retention.ArchiveAfter == 24*time.Hour }},
	{"CACHE_ENABLED", "true", func(o *savepoint.Options) bool { return !o.Cache.Off }},
	{"CACHE_SIZE", "1000", func(o *savepoint.Options) bool { return o.Cache.Machines == 1000 }},
	{"CACHE_TTL_SECONDS", "3600", func(o *savepoint.Options) bool { return o.Cache.TTL == time.Hour }},
	{"DATABASE_MUST_EXIST", "true", func(o *savepoint.Options) bool { return o.MustExist }},
	{"ADMIN_SOCKET", "true", func(o *savepoint.Options) bool { return o.Admin }},
	{"VACUUM_AT_OPEN", "0.5", func(o *savepoint.Options) bool { return o.VacuumAtOpen == 0.5 }},
	{"RECOVERY_ENABLED", "true", func(o *savepoint.Options) bool { return !o.NoRecoverAll }},
	{"AUTO_RECOVERY", "true", func(o *savepoint.Options) bool { return !o.NoRecoverAll }},
}

// TestFromEnv_Documented sets the documentedVariables one at a time and then all together. Each
// must set its field, overriding the base options. It must then be possible to register and use a
// kind under every strategy, in a file and in memory.
func TestFromEnv_Documented(t *testing.T) {
	use := func(t *testing.T) *savepoint.Options {
		o, err := savepoint.FromEnv(nil)
		require.NoError(t, err)
		for name, path := range dbtest.Engines {
			for _, strategy := range long.Pick(dbtest.Strategies[:1], dbtest.Strategies) {
				with := *o
				if with.Strategy == 0 {
					with.Strategy = strategy
				}
				with.MustExist = false // The file is new.
				s := table.Register(t, dbtest.Open(t, path(t), &with))
				table.Begin(t, s, "g", 2)
				require.NoError(t, s.DB().Close(), name)
			}
		}
		return o
	}
	opposite := savepoint.Options{NoCompression: true, NoRecoverAll: true, Cache: savepoint.CacheOptions{Off: true, Machines: 7, TTL: 7}, Strategy: savepoint.Versioned,
		Snapshot: savepoint.SnapshotPolicy{Every: 7, Keep: 7, MaxAge: 7}, Retention: savepoint.RetentionPolicy{MaxRecords: 7, Batch: 7, MaxAge: 7, ArchiveAfter: 7}}
	for _, v := range documentedVariables {
		t.Run(v.name, func(t *testing.T) {
			t.Setenv(v.name, v.value)
			assert.True(t, v.does(use(t)))
			o, err := savepoint.FromEnv(&opposite)
			require.NoError(t, err)
			assert.True(t, v.does(o), "over the base")
			assert.Contains(t, o.Sources(), "variable "+v.name)
		})
	}
	for _, v := range documentedVariables {
		t.Setenv(v.name, v.value)
	}
	o := use(t)
	for _, v := range documentedVariables {
		assert.True(t, v.does(o), v.name)
	}
	assert.Equal(t, savepoint.Versioned, opposite.Strategy, "the base stays as it is")
}

// TestFromEnv_BadValues checks that all invalid values are reported together, each with its
// variable and what is expected.
func TestFromEnv_BadValues(t *testing.T) {
	for name, bad := range map[string][]string{
		"PERSISTENCE_STRATEGY":      {"HYBRID", "hybrid ", "1"},
		"SNAPSHOT_INTERVAL_SECONDS": {"0", "-1", "5m", "1.5", "1e3", "99999999999999999999"},
		"EVENT_RETENTION_DAYS":      {"2147483647"}, // overflows a time.Duration
		"MAX_EVENTS_PER_STATE":      {"many", "1k"},
		"CACHE_ENABLED":             {"perhaps", "yes"},
		"VACUUM_AT_OPEN":            {"0", "-0.5", "50", "NaN", "half"},
	} {
		for _, value := range bad {
			t.Run(name+"="+value, func(t *testing.T) {
				t.Setenv(name, value)
				o, err := savepoint.FromEnv(nil)
				dbtest.AssertError(t, err, nil, "variable "+name, value, "use ")
				assert.Nil(t, o)
			})
		}
	}
	t.Setenv("CACHE_SIZE", "x")
	t.Setenv("CACHE_ENABLED", "x")
	_, err := savepoint.FromEnv(nil)
	dbtest.AssertError(t, err, nil, "CACHE_SIZE", "CACHE_ENABLED")
}

// TestFromEnv_RecoverySwitches checks that recovery is disabled if either of the two switches is
// false.
func TestFromEnv_RecoverySwitches(t *testing.T) {
	for _, enabled := range []bool{true, false} {
		for _, auto := range []bool{true, false} {
			t.Setenv("RECOVERY_ENABLED", fmt.Sprint(enabled))
			t.Setenv("AUTO_RECOVERY", fmt.Sprint(auto))
			o, err := savepoint.FromEnv(&savepoint.Options{NoRecoverAll: true})
			require.NoError(t, err)
			assert.Equal(t, !enabled || !auto, o.NoRecoverAll, "%v %v", enabled, auto)
		}
	}
}

const configFile = `{
  "strategy": "event_sourced",
  "snapshot": {"interval": 120, "max_per_state": 5, "compression": false, "stores": []},
  "event_sourcing": {"enabled": true, "max_events": 500, "compact_after": 50, "stores": []},
  "recovery": {
    "enabled": true, "auto_recover": true,
    "strategies": ["latest", "snapshot", "before_error"]
  },
  "cache": {"enabled": true, "size": 100, "ttl": 60}
}
`

// TestFromFile_Precedence checks that the file overrides the defaults, the environment overrides
// the file, and the application overrides the environment.
func TestFromFile_Precedence(t *testing.T) {
	path := dbtest.WriteConfig(t, configFile)
	o, err := savepoint.FromFile(path, nil)
	require.NoError(t, err)
	assert.Equal(t, savepoint.EventSourced, o.Strategy)
	assert.Equal(t, savepoint.SnapshotPolicy{Every: 2 * time.Minute, Keep: 5}, o.Snapshot)
	assert.Equal(t, savepoint.RetentionPolicy{MaxRecords: 500, Batch: 50}, o.Retention)
	assert.Equal(t, savepoint.CacheOptions{Machines: 100, TTL: time.Minute}, o.Cache)
	assert.True(t, o.NoCompression && o.RecoverPartial && !o.NoRecoverAll)

	t.Setenv("CACHE_SIZE", "200")
	t.Setenv("PERSISTENCE_STRATEGY", "event_sourced") // the same value as in the file, but it still counts as set
	t.Setenv("SNAPSHOT_COMPRESSION", "true")
	o, err = savepoint.FromEnv(o)
	require.NoError(t, err)
	o.Snapshot.Keep = 8
	o.Now = time.Now
	require.NoError(t, dbtest.Open(t, savepoint.Memory, o).Close())

	table := regexp.MustCompile(` +`).ReplaceAllString(o.Sources(), " ")
	for _, line := range []string{
		"Strategy event_sourced variable PERSISTENCE_STRATEGY",
		"Snapshot.Every 2m0s " + path + ", line 3",
		"Snapshot.Keep 8 program",
		"Snapshot.Events 100 default",
		"Retention.MaxAge off default",
		"Cache.Machines 200 variable CACHE_SIZE",
		"NoCompression false variable SNAPSHOT_COMPRESSION",
		"NoRecoverAll false " + path + ", line 6",
		"RecoverPartial true " + path + ", line 7",
		"Now set program",
		"ReadOnly false default",
		"Health.HitRate 0.8 default",
		"Health.ProjectionLag 1m0s default",
	} {
		assert.Contains(t, "\n"+table, "\n"+line+"\n")
	}
	assert.Contains(t, (*savepoint.Options)(nil).Sources(), "hybrid")
}

func TestSources_BackupDefaults(t *testing.T) {
	sources := func(o backup.Options) string {
		return regexp.MustCompile(` +`).ReplaceAllString((&savepoint.Options{Backup: o}).Sources(), " ")
	}
	withURL := sources(backup.Options{URL: "file:///mnt/backup", Keep: 5})
	for _, line := range []string{"Lease 30s default", "Every 1h0m0s default", "KeepFor 168h0m0s default", "Keep 5 program", "Delay " + continuous.DefaultDelay.String()} {
		assert.Contains(t, withURL, "\nBackup."+line)
	}
	withDirectory := sources(backup.Options{Directory: "/mnt/backup"})
	for _, line := range []string{"Lease 30s default", "URL - default", "Target - default", "Keep 3 default"} {
		assert.Contains(t, withDirectory, "\nBackup."+line)
	}
}

// Only "before_error" changes what a recovery does.
func TestFromFile_RecoveryStrategies(t *testing.T) {
	for list, partial := range map[string]bool{
		`["snapshot", "event_sourced", "hybrid"]`: false,
		`["HYBRID", "latest"]`:                    false,
		`["event_sourced", "before_error"]`:       true,
	} {
		path := dbtest.WriteConfig(t, `{"recovery": {"strategies": `+list+`}}`)
		o, err := savepoint.FromFile(path, &savepoint.Options{RecoverPartial: !partial})
		require.NoError(t, err, list)
		assert.Equal(t, partial, o.RecoverPartial, list)
	}
}

// One error gives the advice for both settings, and following it is enough.
func TestFromFile_StoresAsObjects(t *testing.T) {
	const mirrors = `"stores": ["/mnt/other/games"]`
	for _, stores := range []string{`[{"type": "memory"}, {"type": "filesystem", "path": "./states"}]`, `{"type": "memory"}`} {
		path := dbtest.WriteConfig(t, `{"snapshot": {"stores": `+stores+"},\n"+`"event_sourcing": {"stores": `+stores+`}}`)
		_, err := savepoint.FromFile(path, nil)
		dbtest.AssertError(t, err, nil, "line 1: snapshot.stores", "write "+mirrors, "line 2: event_sourcing.stores", `remove "stores" from "event_sourcing"`)
	}
	o, err := savepoint.FromFile(dbtest.WriteConfig(t, `{"snapshot": {`+mirrors+`}, "event_sourcing": {}}`), nil)
	require.NoError(t, err)
	assert.Len(t, o.Mirrors, 1)
}

// TestPreset uses each preset alone and in a settings file, where the other settings override it.
func TestPreset(t *testing.T) {
	for name, want := range map[string]savepoint.Options{
		"high_reliability": {Strategy: savepoint.Hybrid, Snapshot: savepoint.SnapshotPolicy{Every: 2 * time.Minute, Keep: 10}},
		"high_performance": {Strategy: savepoint.SnapshotOnly, Snapshot: savepoint.SnapshotPolicy{Every: 10 * time.Minute, Keep: 3}, Cache: savepoint.CacheOptions{Machines: 1000}},
		"cost_optimized":   {Strategy: savepoint.Hybrid, Snapshot: savepoint.SnapshotPolicy{Every: 30 * time.Minute, Keep: 2}, Retention: savepoint.RetentionPolicy{ArchiveAfter: 12 * time.Hour}},
	} {
		o, err := savepoint.Preset(name)
		require.NoError(t, err)
		assert.Equal(t, []any{want.Strategy, want.Snapshot, want.Retention, want.Cache}, []any{o.Strategy, o.Snapshot, o.Retention, o.Cache})
		assert.Contains(t, o.Sources(), "preset "+name)
		table.Begin(t, table.Register(t, dbtest.Open(t, dbtest.Engines["file"](t), o)), "g", 2)

		o, err = savepoint.FromFile(dbtest.WriteConfig(t, `{"snapshot": {"max_per_state": 77}, "preset": "`+name+`"}`), nil)
		require.NoError(t, err)
		assert.Equal(t, 77, o.Snapshot.Keep)
		assert.Equal(t, want.Snapshot.Every, o.Snapshot.Every)
	}
	_, err := savepoint.Preset("fast")
	dbtest.AssertError(t, err, nil, `"fast"`, "high_performance")
}

// TestFromFile_BadFiles checks that each error names the file, the line and what is expected.
func TestFromFile_BadFiles(t *testing.T) {
	for text, want := range map[string][]string{
		"{\n\"snapshots\": {\"interval\": 3}}":                                  {"line 2", "snapshots.interval", "did you mean snapshot.interval?"},
		`{"colour": 1}`:                                                         {"line 1", "use one of", "strategy"},
		"{\"strategy\": \"hybrid\",\n\"cache\": {\"size\": \"big\"}}":           {"line 2", "cache.size", `"big"`, "integer"},
		`{"cache": {"size": [{}]}}`:                                             {"cache.size", "single value"},
		`{"recovery": {"strategies": [{}]}}`:                                    {"use a list"},
		`{"recovery": {"strategies": ["before_error", "hybrid"]}}`:              {`move "hybrid" before it`},
		`{"cache": {"size": [1]}}`:                                              {"single value"},
		`{"snapshot": {"stores": ["memory", "filesystem"]}}`:                    {"snapshot.stores", "memory", "not a directory path"},
		`{"event_sourcing": {"stores": "filesystem"}}`:                          {"event_sourcing.stores", "filesystem"},
		"{\"strategy\": \"hybrid\",\n\"event_sourcing\": {\"enabled\": false}}": {"line 2", "conflicts with strategy hybrid on line 1"},
		`{"strategy": "snapshot_only", "event_sourcing": {"enabled": true}}`:    {"snapshot_only"},
		`{"event_sourcing": {"enabled": "perhaps"}}`:                            {"true or false"},
		`{"recovery": {"strategies": ["before_error", "latest"]}}`:              {"the order is always"},
		`{"recovery": {"strategies": ["point_in_time"]}}`:                       {"Store.Recover"},
		`{"preset": "fast"}`:                                                    {"high_performance"},
		"{\n\"cache\": {\"size\": 3,}}":                                         {"line 2", "JSON"},
	} {
		path := dbtest.WriteConfig(t, text)
		o, err := savepoint.FromFile(path, nil)
		dbtest.AssertError(t, err, nil, append(want, path)...)
		assert.Nil(t, o)
	}
	_, err := savepoint.FromFile(filepath.Join(t.TempDir(), "none.json"), nil)
	dbtest.AssertError(t, err, os.ErrNotExist, "none.json")
	o, err := savepoint.FromFile(dbtest.WriteConfig(t, `{"event_sourcing": {"enabled": false}, "cache": {"ttl": null}}`), nil)
	require.NoError(t, err)
	assert.Equal(t, savepoint.SnapshotOnly, o.Strategy)
}

// TestOptions_ArchiveBeside checks that if the options enable archiving without naming an archive,
// a directory next to the file is used.
func TestOptions_ArchiveBeside(t *testing.T) {
	path := dbtest.Engines["file"](t)
	k := table.Kind()
	k.Final = []string{"over"}
	o := &savepoint.Options{Retention: savepoint.RetentionPolicy{ArchiveAfter: 1}}
	db := dbtest.Open(t, path, o)
	s, err := savepoint.Register(db, k)
	require.NoError(t, err)
	table.Begin(t, s, "running", 5)
	_, err = s.Compact(t.Context(), "running", savepoint.AtSeq(3))
	require.NoError(t, err)
	table.Begin(t, s, "g", 2)
	_, err = s.Delete(t.Context(), "g")
	require.NoError(t, err)
	for range 3 {
		_, err = db.Retain(t.Context())
		require.NoError(t, err)
		time.Sleep(2 * time.Millisecond)
	}
	found := 0
	require.NoError(t, filepath.WalkDir(path+".archive", func(name string, _ os.DirEntry, err error) error {
		if strings.HasSuffix(name, ".jsonl.gz") {
			found++
		}
		return err
	}))
	assert.Equal(t, 2, found, "the running game and the deleted one")
	_, err = s.Unarchive(t.Context(), "g")
	require.NoError(t, err)
}
