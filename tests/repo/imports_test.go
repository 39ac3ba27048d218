package repo_test

import (
	"cmp"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/tests/internal/source"
)

const (
	root    = "github.com/liap-tui/savepoint"
	bbolt   = "go.etcd.io/bbolt"
	msgpack = "github.com/vmihailenco/msgpack/v5"
	snappy  = "github.com/golang/snappy"
	testify = "github.com/stretchr/testify"
	system  = "golang.org/x/sys"
)

// rules lists the allowed imports outside the standard library. Imports only go down the layers,
// and each dependency is imported in one place. A row applies to a root file, a package directory,
// or "dir/*" for all packages under dir. The first matching row decides, and a package that matches
// no row is rejected. An import that ends in "/*" allows everything under it. Fix the code, not the
// table.
var rules = []rule{
	{"*.go", rootMay},
	{"engine", nil},
	{"engine/bolt", []string{root + "/engine", root + "/engine/bolt/internal/*", root + "/internal/atomicfile", root + "/internal/erasure", root + "/internal/format", root + "/internal/fileid", root + "/internal/pace", root + "/internal/record", root + "/encryption", root + "/keystore", bbolt, bbolt + "/errors", system + "/unix", system + "/windows", root + "/internal/advice", root + "/internal/succession", root + "/internal/bridge"}},
	{"engine/bolt/internal/*", nil},
	{"salvage", []string{root + "/encryption", root + "/engine", root + "/engine/bolt", root + "/keystore"}},
	{"engine/enginetest", list([]string{root + "/engine", root + "/internal/test/long"}, testify+"/*")},
	{"engine/transfer", []string{root + "/engine", root + "/internal/record"}},
	{"engine/*", []string{root + "/engine"}},
	{"internal/ownership", []string{root + "/internal/codec", root + "/internal/fileid"}},
	{"internal/codec", []string{msgpack, msgpack + "/*"}},
	{"internal/contract", []string{root + "/engine"}},
	{"internal/test/faulty", []string{root + "/engine", root + "/engine/memory"}},
	{"internal/health", []string{root + "/engine", root + "/report", root + "/internal/histogram"}},
	{"internal/scrub", []string{root + "/engine", root + "/internal/pace", root + "/report", root + "/internal/record"}},
	{"internal/unixsocket", []string{root + "/internal/atomicfile"}},
	{"internal/wire", []string{root + "/engine"}},
	{"internal/record", []string{root + "/engine", root + "/internal/wire", root + "/internal/advice"}},
	{"internal/format", []string{root + "/engine", root + "/encryption", root + "/internal/wire", snappy}},
	{"tests/crashload", []string{root, root + "/internal/bridge"}},
	{"tests/internal/*", list(rootTestsMay, bbolt, root+"/cli", root+"/internal/test/faulty", root+"/internal/test/long", root+"/tests/internal/*", testify+"/*")},
	{"internal/test/compat", []string{root, root + "/archive", root + "/document", root + "/encryption", root + "/keep", root + "/keystore", root + "/mirror", root + "/project"}},
	{"internal/test/compat/write", []string{root, root + "/internal/test/compat"}},
	{"internal/test/compat/shardtest", list([]string{root, root + "/engine", root + "/internal/test/compat"}, testify+"/*")},
	{"internal/test/swarm", []string{
		root + "/internal/succession", root, root + "/archive", root + "/backup", root + "/cli", root + "/encryption", root + "/engine", root + "/engine/memory", root + "/keystore",
		root + "/mirror", root + "/project", root + "/report", root + "/salvage", root + "/view", root + "/internal/format", root + "/internal/test/long", bbolt,
		root + "/internal/bridge", root + "/keep", root + "/internal/offsite", root + "/internal/kindnote", root + "/internal/machinelog", root + "/internal/record",
	}},
	{"internal/erasure", []string{root + "/engine", root + "/internal/async", root + "/internal/record", root + "/internal/safename", root + "/keystore"}},
	{"cli/internal/diskrate", []string{bbolt}},
	{"internal/sealing", []string{root + "/archive", root + "/encryption", root + "/internal/format", root + "/internal/record"}},
	{"internal/offsite", []string{
		root + "/archive", root + "/backup", root + "/encryption", root + "/engine", root + "/keystore", root + "/report",
		root + "/internal/async", root + "/internal/atomicfile", root + "/internal/ownership", root + "/internal/lineage", root + "/internal/pace", root + "/internal/parallel",
	}},
	{"internal/rehearsal", []string{root + "/engine", root + "/internal/codec", root + "/internal/machinelog", root + "/internal/record"}},
	{"internal/ages", []string{root + "/internal/codec"}},
	{"internal/lineage", []string{root + "/engine"}},
	{"internal/fileid", []string{system + "/unix"}},
	{"internal/mirrorqueue", []string{root + "/internal/async"}},
	{"internal/jsonform", []string{root, root + "/internal/codec", root + "/internal/record"}},
	{"internal/readable", []string{root, root + "/engine", root + "/internal/bridge", root + "/internal/codec", root + "/internal/kindnote", root + "/internal/record"}},
	{"internal/bridge", []string{root + "/engine", root + "/internal/record"}},
	{"internal/kindnote", []string{root + "/engine", root + "/internal/codec", root + "/internal/record"}},
	{"internal/machinelog", []string{root + "/archive", root + "/engine", root + "/internal/record"}},
	{"internal/statedoc", []string{root + "/internal/codec", root + "/internal/record"}},
	{"internal/snapshots", []string{root + "/internal/record"}},
	{"internal/patch", []string{root + "/internal/codec"}},
	{"internal/graph", []string{root + "/internal/codec", root + "/internal/patch"}},
	{"cli/internal/csvfile", []string{root + "/internal/textfile"}},
	{"internal/settings", []string{root + "/internal/textfile"}},
	{"internal/lease", []string{root + "/internal/pace"}},
	{"internal/projection", []string{root + "/report"}},
	{"internal/timers", []string{root + "/report"}},
	{"internal/task", []string{root + "/engine", root + "/internal/pace"}},
	{"internal/catalog", []string{
		root + "/engine", root + "/keystore", root + "/internal/callback", root + "/internal/codec", root + "/internal/contract",
		root + "/internal/heads", root + "/internal/machinelog", root + "/internal/pace", root + "/internal/parallel", root + "/internal/record", root + "/internal/task",
	}},
	{"internal/*", nil},
	{"anomaly", []string{root, root + "/report"}},
	{"invariant", []string{root, root + "/report", root + "/internal/codec", root + "/internal/conceal", root + "/internal/pace", root + "/internal/parallel", root + "/internal/textfile", root + "/internal/record"}},
	{"metrics", []string{root + "/report", root + "/internal/histogram"}},
	{"monitor", []string{root + "/metrics", root + "/report"}},
	{"report", nil},
	{"archive", []string{root + "/engine", root + "/internal/atomicfile", root + "/internal/codec", root + "/internal/record", root + "/internal/safename", root + "/internal/statedoc"}},
	{"keystore", []string{root + "/internal/atomicfile"}},
	{"mirror", []string{root + "/internal/atomicfile"}},
	{"backup", []string{root + "/encryption", root + "/engine", root + "/engine/bolt", root + "/internal/async", root + "/internal/atomicfile", root + "/internal/lineage", root + "/internal/parallel", root + "/internal/succession", root + "/report", snappy}},
	{"encryption", []string{root + "/internal/textfile"}},
	{"document", []string{root, root + "/internal/codec", root + "/internal/conceal", root + "/internal/record"}},
	{"keep", []string{root, root + "/view", root + "/internal/bridge", root + "/internal/codec", root + "/internal/conceal", root + "/internal/graph", root + "/internal/patch", root + "/internal/record"}},
	{"view", []string{root, root + "/internal/bridge", root + "/internal/sse"}},
	{"handover", []string{root, root + "/internal/atomicfile", root + "/internal/bridge", root + "/internal/succession", root + "/internal/unixsocket", system + "/unix"}},
	{"project", []string{root, root + "/internal/bridge", root + "/internal/lease", root + "/internal/pace", root + "/internal/projection"}},
	{"analysis", []string{root, root + "/report", root + "/internal/histogram"}},
	{"savepointtest", []string{root, root + "/archive", root + "/engine", root + "/engine/memory", root + "/internal/codec", root + "/internal/record", root + "/internal/bridge"}},
	{"admin", []string{root + "/engine", root + "/internal/atomicfile", root + "/internal/unixsocket", root + "/internal/bridge", root + "/internal/contract", root + "/report", root + "/internal/advice"}},
	{"cli", []string{
		root, root + "/admin", root + "/analysis", root + "/archive", root + "/backup", root + "/document", root + "/encryption", root + "/engine", root + "/engine/bolt", root + "/engine/transfer", root + "/inspect", root + "/invariant", root + "/keep", root + "/keystore", root + "/report", root + "/salvage",
		root + "/internal/graph", root + "/internal/advice", root + "/internal/atomicfile", root + "/internal/bridge", root + "/internal/codec", root + "/internal/contract", root + "/cli/internal/csvfile", root + "/cli/internal/diskrate", root + "/internal/erasure", root + "/internal/jsonform", root + "/internal/kindnote", root + "/internal/machinelog", root + "/internal/offsite", root + "/internal/pace", root + "/internal/parallel", root + "/internal/sealing", root + "/internal/pgn", root + "/internal/readable", root + "/internal/record", root + "/internal/rehearsal", root + "/internal/settings", root + "/internal/statedoc", root + "/internal/textfile", root + "/internal/timeparse",
	}},
	{"inspect", []string{root, root + "/admin", root + "/analysis", root + "/engine", root + "/report", root + "/view", root + "/internal/bridge", root + "/internal/codec", root + "/internal/contract", root + "/internal/histogram", root + "/internal/jsonform", root + "/internal/readable", root + "/internal/sse", root + "/internal/timeparse", root + "/internal/record"}},
	{"examples/*", []string{root, root + "/cli", root + "/handover", root + "/inspect", root + "/report", root + "/view", root + "/examples/*"}},
	{"cmd/*", []string{root + "/cli"}},
}

// testRules is the table for test files. They may also import whatever their package may import,
// the package under test, internal/test/faulty, internal/test/long and testify.
var testRules = []rule{
	{"*.go", rootTestsMay},
	{"tests/registered", []string{root, root + "/cli", root + "/document", root + "/internal/codec"}},
	{"tests/tutorial", []string{root}},
	{"tests/crashload", nil},
	{"tests/*", list(rootTestsMay, bbolt, root+"/analysis", root+"/cli", root+"/inspect", root+"/keep", root+"/project", root+"/savepointtest", root+"/view", root+"/tests/internal/*")},
	{"api", []string{root, root + "/*"}},
	{"examples/*", []string{root + "/savepointtest", root + "/document"}},
	{"admin", []string{root + "/engine/memory"}},
	{"project", []string{root + "/archive", root + "/cli", root + "/document", root + "/engine", root + "/engine/memory", root + "/keep", root + "/keystore", root + "/report"}},
	{"invariant", []string{root + "/cli", root + "/document", root + "/examples/*", root + "/internal/pgn"}},
	{"monitor", []string{root}},
	{"handover", []string{root + "/backup", root + "/encryption", root + "/keep"}},
	{"handover/soak", []string{root, root + "/backup", root + "/encryption", root + "/handover", root + "/keep", root + "/view"}},
	{"keep", []string{root + "/backup", root + "/cli", root + "/inspect", root + "/savepointtest"}},
	{"view", []string{root + "/archive", root + "/document", root + "/engine", root + "/engine/memory", root + "/internal/test/long", root + "/internal/record", root + "/keystore", root + "/report", root + "/savepointtest"}},
	{"inspect", []string{root + "/document", root + "/encryption", root + "/keep"}},
	{"salvage", []string{root}},
	{"archive", []string{root, root + "/document"}},
	{"keystore", []string{root, root + "/document"}},
	{"mirror", []string{root, root + "/document"}},
	{"backup", []string{root, root + "/archive", root + "/document", root + "/examples/liaptui/*", root + "/internal/bridge", root + "/salvage"}},
	{"engine", []string{root, root + "/engine/*"}},
	{"engine/bolt", []string{root, root + "/engine/*", bbolt}},
	{"engine/*", []string{root + "/engine/*", bbolt}},
	{"engine/bolt/internal/*", []string{bbolt}},
	{"internal/pagecheck", []string{bbolt}},
	{"internal/test/compat", []string{root + "/backup", bbolt}},
	{"internal/contract", []string{root + "/engine/*"}},
	{"internal/offsite", []string{root, root + "/document", root + "/internal/succession"}},
	{"internal/kindnote", []string{root + "/engine/memory"}},
	{"internal/readable", []string{root + "/internal/readable/testdata/*"}},
	{"internal/machinelog", []string{root + "/engine/memory"}},
	{"*", nil},
}

var (
	rootMay = []string{
		root + "/admin", root + "/archive", root + "/backup", root + "/encryption", root + "/keystore", root + "/mirror", root + "/report", root + "/engine", root + "/engine/*",
		root + "/internal/rehearsal", root + "/internal/async", root + "/internal/atomicfile", root + "/internal/callback", root + "/internal/bridge", root + "/internal/ownership", root + "/internal/codec", root + "/internal/conceal", root + "/internal/contract", root + "/internal/erasure", root + "/internal/catalog", root + "/internal/task", root + "/internal/health", root + "/internal/histogram",
		root + "/internal/ages", root + "/internal/lease", root + "/internal/offsite", root + "/internal/projection", root + "/internal/succession",
		root + "/internal/kindnote", root + "/internal/machinelog", root + "/internal/mirrorqueue", root + "/internal/pace", root + "/internal/parallel", root + "/internal/patch", root + "/internal/queue", root + "/internal/record", root + "/internal/safename", root + "/internal/scrub", root + "/internal/sealing", root + "/internal/settings", root + "/internal/snapshots", root + "/internal/statedoc", root + "/internal/timers",
	}
	rootTestsMay = list(rootMay, root, root+"/anomaly", root+"/metrics", root+"/document", root+"/examples/*", root+"/tests/crashload", root+"/internal/format", root+"/salvage")

	// requirements lists the root module's direct dependencies. Adding one needs a reason in
	// docs/DECISIONS.md.
	requirements = []string{bbolt, msgpack, snappy, testify, system}

	// vague lists names that say nothing about the contents.
	vague = []string{"util", "utils", "common", "helper", "helpers", "type", "types", "base", "misc"}
)

type rule struct {
	place string
	may   []string
}

func list(some []string, more ...string) []string { return slices.Concat(some, more) }

// allows returns whether the row of rs for f allows imp, and whether there is such a row.
func allows(rs []rule, f source.File, imp string) (allowed, found bool) {
	for _, r := range rs {
		if matches(r, f) {
			return slices.ContainsFunc(r.may, func(m string) bool { return m == imp || below(m, imp) }), true
		}
	}
	return false, false
}

func matches(r rule, f source.File) bool {
	if f.InRoot() || strings.HasSuffix(r.place, ".go") {
		ok, _ := path.Match(r.place, f.Path)
		return ok && f.InRoot()
	}
	return r.place == "*" || r.place == f.Dir() || below(r.place, f.Dir())
}

// below reports whether pattern ends in "/*" and p lies below it.
func below(pattern, p string) bool {
	dir, ok := strings.CutSuffix(pattern, "*")
	return ok && strings.HasSuffix(dir, "/") && strings.HasPrefix(p, dir)
}

func TestImports_Table(t *testing.T) {
	for _, f := range source.Files(t) {
		for _, imp := range f.Imports {
			if first, _, _ := strings.Cut(imp, "/"); !strings.Contains(first, ".") {
				continue // the standard library
			}
			if imp == root+"/internal/threshold" {
				continue // any package may have thresholds
			}
			ok, found := allows(rules, f, imp)
			if !f.Test() {
				assert.True(t, found, "%s: the table in imports_test.go has no row for this package", f.Path)
				assert.True(t, ok, "%s must not import %s (the table is in imports_test.go)", f.Path, imp)
				continue
			}
			self := path.Join(root, f.Dir())
			inTests, _ := allows(testRules, f, imp)
			ok = ok || inTests || imp == self || imp == root+"/internal/test/long" || imp == root+"/internal/test/faulty" || imp == testify || below(testify+"/*", imp)
			assert.True(t, ok, "%s must not import %s, not even as a test (the table is in imports_test.go)", f.Path, imp)
		}
	}
}

func TestImports_Names(t *testing.T) {
	for _, f := range source.Files(t) {
		names := append(strings.Split(f.Dir(), "/"), stem(f.Path), strings.TrimSuffix(f.Pkg, "_test"))
		for _, n := range names {
			assert.False(t, slices.Contains(vague, n), "%s: the name %q says nothing about what is inside", f.Path, n)
		}
	}
}

// stem returns the file name without the suffixes that the go command interprets.
func stem(file string) string {
	n := strings.TrimSuffix(path.Base(file), ".go")
	for _, end := range []string{"_test", "_amd64", "_arm64", "_linux", "_darwin", "_windows", "_unix", "_other"} {
		n = strings.TrimSuffix(n, end)
	}
	return n
}

func TestImports_Requirements(t *testing.T) {
	direct, indirect := goMod(t)
	used := map[string]bool{}
	for _, f := range source.Files(t) {
		for _, imp := range f.Imports {
			for _, r := range requirements {
				used[r] = used[r] || imp == r || below(r+"/*", imp)
			}
		}
	}
	for _, d := range direct {
		assert.Contains(t, requirements, d, "go.mod requires %s: a new dependency needs a reason in docs/DECISIONS.md", d)
	}
	for _, r := range requirements {
		if used[r] {
			assert.Contains(t, direct, r, "go.mod: run go mod tidy")
		} else {
			assert.Contains(t, slices.Concat(direct, indirect), r, "go.mod does not require %s", r)
		}
	}
}

// TestImports_Modules checks that the command's module has no replace directives, which go install
// does not allow. The other modules must all require the same downloadable commit, because their
// replace directives do not apply to their users. make pin sets that commit.
func TestImports_Modules(t *testing.T) {
	required := ""
	source.Walk(t, func(name string) {
		if path.Base(name) != "go.mod" {
			return
		}
		text, err := os.ReadFile(filepath.FromSlash(name))
		require.NoError(t, err)
		if name == "go.mod" || name == "s3/go.mod" {
			assert.NotContains(t, string(text), "replace", name)
		}
		for line := range strings.Lines(string(text)) {
			words := strings.Fields(strings.TrimPrefix(line, "require "))
			if len(words) > 1 && strings.HasPrefix(words[0], root) && words[1] != "=>" {
				required = cmp.Or(required, words[1])
				assert.Equal(t, required, words[1], "%s: %s", name, words[0])
			}
		}
	})
	assert.Regexp(t, `^v0\.0\.0-\d{14}-[0-9a-f]{12}$`, required)
}

// goMod reads the module paths that go.mod requires.
func goMod(t *testing.T) (direct, indirect []string) {
	t.Helper()
	text, err := os.ReadFile("go.mod")
	require.NoError(t, err)
	block := false
	for line := range strings.Lines(string(text)) {
		code, comment, _ := strings.Cut(line, "//")
		words := strings.Fields(code)
		switch {
		case len(words) == 2 && words[1] == "(":
			block = words[0] == "require"
			continue
		case len(words) == 1 && words[0] == ")":
			block = false
			continue
		case len(words) == 3 && words[0] == "require":
			words = words[1:]
		case !block || len(words) != 2:
			continue
		}
		if strings.TrimSpace(comment) == "indirect" {
			indirect = append(indirect, words[0])
		} else {
			direct = append(direct, words[0])
		}
	}
	return direct, indirect
}
