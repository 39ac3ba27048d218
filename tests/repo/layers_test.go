package repo_test

import (
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// upcallsFile is the only file of the root that may use the layers above its own.
const upcallsFile = "core_upcalls.go"

// TestHouse_RootLayers checks the rules that docs/internals/DESIGN.md gives for the root package.
func TestHouse_RootLayers(t *testing.T) {
	inRoot(t)
	names, err := filepath.Glob("*.go")
	require.NoError(t, err)
	sources := map[string]string{}
	for _, name := range names {
		if !strings.HasSuffix(name, "_test.go") {
			sources[name] = read(t, name)
		}
	}
	r := newLayering(t)
	for _, l := range r.layers {
		for _, pattern := range l.files {
			found, _ := filepath.Glob(pattern)
			assert.NotEmpty(t, found, "DESIGN lists %s, which does not exist", pattern)
		}
	}
	for _, problem := range r.check(t, sources) {
		t.Error(problem)
	}
}

// TestHouse_RootLayersFindFaults adds one file at a time to a small model of the root.
func TestHouse_RootLayersFindFaults(t *testing.T) {
	inRoot(t)
	model := map[string]string{
		"db.go": `type DB struct{ core }
			func Open() { helper() }
			func helper() { wire() }
			func By() { low() }`,
		"core_db.go": `import "sync/atomic"
			type core struct{ open bool }
			type kind struct{ name string }
			type flags struct{ known bool }
			type tail struct{ n int }
			func (t *tail) reset() { t.n = 0 }
			type unsavedWrites struct{ n int }
			type spacing struct{}
			type step struct{}
			type machine struct { flags; kind *kind; keys []int; pos atomic.Int64; tail tail }
			type draft struct { m *machine; seq int }
			func low() {}`,
		"feature_history.go": `type point[T any] struct{ seq T }; func (*draft) revert() {}`,
		upcallsFile:          `func hook() { wire() }`,
		"wiring_open.go":     `func wire() {}`,
	}
	const feature, params = "feature_timers.go", "func f(db *DB, d *draft) "
	r := newLayering(t)
	for _, c := range []struct{ file, code, want string }{
		{feature, params + "{ low(); By(); print(d.seq, d.m.pos.Load(), &d.seq) }", ""},
		{"core_write.go", params + "{ d.seq++; d.m.pos.Store(1); hook() }", ""},
		{"wiring_register.go", params + "{ db.open, d.m.kind.name = true, `` }", ""},
		{upcallsFile, params + "{ d.revert() }", ""},

		{"helpers.go", "", "belongs to no layer"},
		{feature, "func (*DB) Fire() {}", "is exported"},
		{feature, "func (*core) Fire() {}", "is exported through DB"},
		{feature, params + "{ hook() }", "only the core may use the hooks"},
		{feature, "const a, B = 1, 2", "is exported"},
		{feature, params + "{ d.revert() }", "needs the layer history"},
		{feature, "var p point[int]", "needs the layer history"},
		{feature, params + "{ Open() }", "needs the layer wiring"},
		{"wiring_close.go", params + "{ helper() }", "needs the layer API"},
		{upcallsFile, params + "{ low() }", "does not call upward"},

		{feature, params + "{ d.seq = 1 }", "changes a draft"},
		{feature, params + "{ d.seq++ }", "changes a draft"},
		{feature, params + "{ *d = draft{} }", "changes a draft"},
		{feature, params + "{ for d.seq = range 3 {} }", "changes a draft"},
		{feature, params + "{ p := &d.seq; *p = 1 }", "changes a draft"},
		{feature, "type importer struct{ *draft }; func (i importer) f() { i.seq = 1 }", "changes a draft"},
		{feature, params + "{ d.m.known = true }", "changes a machine"},
		{feature, params + "{ d.m.tail.reset() }", "changes a machine"},
		{feature, "func f(t *tail) { *t = tail{} }", "changes a machine"},
		{feature, "func (u *unsavedWrites) f() { u.n = 0 }", "changes a machine"},
		{feature, params + "{ d.m.keys[0] = 1 }", "changes a machine"},
		{feature, params + "{ clear(d.m.keys[1:]) }", "changes a machine"},
		{"wiring_close.go", params + "{ d.m.pos.Store(1) }", "changes a machine"},
		{feature, params + "{ d.m.kind.name = `` }", "changes a kind"},
		{feature, params + "{ db.open = true }", "changes a DB"},
	} {
		sources := maps.Clone(model)
		sources[c.file] = c.code
		for name, code := range sources {
			sources[name] = "package p; " + code
		}
		if got := strings.Join(r.check(t, sources), "\n"); c.want == "" {
			assert.Empty(t, got, c.code)
		} else {
			assert.Contains(t, got, c.want, c.code)
		}
	}
}

// A rootLayer is a layer within the root package.
type rootLayer struct {
	name  string
	files []string // patterns for path.Match
}

// A layering holds the layers of the root, and what it takes to check source files against them.
type layering struct {
	layers  []rootLayer // from the core up to the API
	fset    *token.FileSet
	imports types.Importer
}

func newLayering(t *testing.T) *layering {
	const design = "docs/internals/DESIGN.md"
	r := &layering{fset: token.NewFileSet()}
	for _, row := range slices.Backward(tableOf(t, design, "| layer | files | job |")) {
		r.layers = append(r.layers, rootLayer{row[0], quotedIn(row[1])})
	}
	api := rootLayer{name: "API"}
	for _, row := range tableOf(t, design, "| file | API |") {
		api.files = append(api.files, quotedIn(row[0])...)
	}
	r.layers = append(r.layers, api)

	list := exec.Command("go", "list", "-export", "-deps", "-f", "{{.ImportPath}} {{.Export}}", ".")
	list.Stderr = os.Stderr
	out, err := list.Output()
	require.NoError(t, err)
	exports := map[string]string{}
	for line := range strings.Lines(string(out)) {
		name, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		exports[name] = file
	}
	r.imports = importer.ForCompiler(r.fset, "gc", func(name string) (io.ReadCloser, error) { return os.Open(exports[name]) })
	return r
}

// level returns the index of the layer with the given name.
func (r *layering) level(name string) int {
	return slices.IndexFunc(r.layers, func(l rootLayer) bool { return l.name == name })
}

// levelOf returns the index of a file's layer, or -1.
func (r *layering) levelOf(file string) int {
	return slices.IndexFunc(r.layers, func(l rootLayer) bool {
		return slices.ContainsFunc(l.files, func(pattern string) bool {
			ok, _ := path.Match(pattern, file)
			return ok
		})
	})
}

// A declaration is a function, or one specification of a type, of constants or of variables.
type declaration struct {
	node  ast.Node
	file  string
	level int
}

// A layerCheck is the check of one package.
type layerCheck struct {
	*layering
	pkg      *types.Package
	info     *types.Info
	decls    []*declaration // sorted by position
	problems []string
}

// check returns the violations in a package, whose source is given by file name.
func (r *layering) check(t *testing.T, sources map[string]string) []string {
	c := &layerCheck{layering: r, info: &types.Info{
		Uses: map[*ast.Ident]types.Object{}, Types: map[ast.Expr]types.TypeAndValue{},
	}}
	var files []*ast.File
	for _, name := range slices.Sorted(maps.Keys(sources)) {
		f, err := parser.ParseFile(r.fset, name, sources[name], parser.SkipObjectResolution)
		require.NoError(t, err)
		files = append(files, f)
		level := r.levelOf(name)
		if level < 0 {
			return []string{name + " belongs to no layer: give it one of the prefixes in DESIGN"}
		}
		for _, d := range f.Decls {
			if group, ok := d.(*ast.GenDecl); !ok {
				c.decls = append(c.decls, &declaration{d, name, level})
			} else if group.Tok != token.IMPORT {
				for _, spec := range group.Specs {
					c.decls = append(c.decls, &declaration{spec, name, level})
				}
			}
		}
	}
	var err error
	c.pkg, err = (&types.Config{Importer: r.imports}).Check(root, r.fset, files, c.info)
	require.NoError(t, err)
	for _, d := range c.decls {
		c.checkUses(d)
	}
	c.checkPromoted()
	c.checkWrites(t)
	return c.problems
}

func (c *layerCheck) report(at ast.Node, format string, args ...any) {
	c.problems = append(c.problems, fmt.Sprintf("%s: %s", c.fset.Position(at.Pos()), fmt.Sprintf(format, args...)))
}

// checkUses reports the names in d that belong to a higher layer.
func (c *layerCheck) checkUses(d *declaration) {
	api := c.level("API")
	if d.level == api {
		return
	}
	if d.exported() {
		c.report(d.node, "the declaration is exported: move it to a file of the API")
	}
	upward := false
	c.eachUse(d, func(id *ast.Ident, used *declaration) {
		level := used.level
		if level == api && used.exported() {
			level = c.needs(used, map[*declaration]bool{})
		}
		if used.file == upcallsFile && d.level != used.level {
			c.report(id, "only the core may use the hooks")
		}
		upward = upward || level > d.level
		if level > d.level && d.file != upcallsFile {
			c.report(id, "%s needs the layer %s, which is above %s: move it down, or its user up", id.Name, c.layers[level].name, c.layers[d.level].name)
		}
	})
	if f, ok := d.node.(*ast.FuncDecl); ok && d.file == upcallsFile && !upward {
		c.report(f, "%s does not call upward: remove it", f.Name)
	}
}

// needs returns the highest level below the API that a use of d reaches. The API's types and values
// are available to all layers, but its functions must not become a way around them.
func (c *layerCheck) needs(d *declaration, seen map[*declaration]bool) (level int) {
	if d.level != c.level("API") {
		return d.level
	}
	if _, ok := d.node.(*ast.FuncDecl); ok && !seen[d] {
		seen[d] = true
		c.eachUse(d, func(_ *ast.Ident, used *declaration) { level = max(level, c.needs(used, seen)) })
	}
	return level
}

// eachUse calls fn for each name in d that the package declares, fields and methods included.
func (c *layerCheck) eachUse(d *declaration, fn func(id *ast.Ident, used *declaration)) {
	for n := range ast.Preorder(d.node) {
		id, _ := n.(*ast.Ident)
		if used := c.declarationOf(c.info.Uses[id]); used != nil {
			fn(id, used)
		}
	}
}

// declarationOf returns the declaration that contains o, or nil if the package has none.
func (c *layerCheck) declarationOf(o types.Object) *declaration {
	if o == nil || o.Pkg() != c.pkg {
		return nil
	}
	i, _ := slices.BinarySearchFunc(c.decls, o.Pos(), func(d *declaration, p token.Pos) int { return int(d.node.End() - p) })
	if i == len(c.decls) || c.decls[i].node.Pos() > o.Pos() { // It names an import.
		return nil
	}
	return c.decls[i]
}

// checkPromoted reports the methods of private types that become public through embedding.
func (c *layerCheck) checkPromoted() {
	for _, name := range c.pkg.Scope().Names() {
		typ, ok := c.pkg.Scope().Lookup(name).(*types.TypeName)
		if !ok || !typ.Exported() {
			continue
		}
		for m := range types.NewMethodSet(types.NewPointer(typ.Type())).Methods() {
			if d := c.declarationOf(m.Obj()); d != nil && m.Obj().Exported() && !d.exported() {
				c.report(d.node, "the method is exported through %s: declare it on that type", name)
			}
		}
	}
}

// exported reports whether d is part of the public API.
func (d *declaration) exported() bool {
	switch n := d.node.(type) {
	case *ast.TypeSpec:
		return n.Name.IsExported()
	case *ast.ValueSpec:
		return slices.ContainsFunc(n.Names, (*ast.Ident).IsExported)
	case *ast.FuncDecl:
		return n.Name.IsExported() && (n.Recv == nil || ast.IsExported(strings.TrimPrefix(types.ExprString(n.Recv.List[0].Type), "*")))
	}
	return false
}
