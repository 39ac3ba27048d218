package repo_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/tests/internal/source"
)

// registrationDir is the feature that completes a kind, before any other can see it.
const registrationDir = "internal/feature/registration"

// readingMethods lists methods that have a pointer receiver, but do not change it.
var readingMethods = []string{"Active", "Current", "Load", "Record"}

// A guardedType is a struct of the core whose fields features must not change.
type guardedType struct {
	name  string
	parts []string // the types that it owns through pointers
	// assembled is set if the assembly and the root fill in the struct. Its fields include services
	// and atomic values, whose methods any package may call.
	assembled bool
}

var guardedTypes = []guardedType{
	{name: "Draft", parts: []string{"step"}},
	{name: "Machine", parts: []string{"unsavedWrites", "spacing"}},
	{name: "Kind", assembled: true},
	{name: "DB", assembled: true},
}

// TestHouse_CoreWrites checks that only the core changes a draft or a machine, or makes an upcall,
// and that features do not assign to the fields of DB or Kind. It cannot see what a function does
// with a pointer that is passed to it, or a write through a copy of a pointer or a slice.
func TestHouse_CoreWrites(t *testing.T) {
	inRoot(t)
	source.Files(t) // This invalidates a cached result: go test cannot see what go list reads.
	packages := compiled(t, ".")
	c := newWriteCheck(packages)
	for _, p := range packages {
		dir := dirOf(p.ImportPath)
		if !seesCore(dir) {
			continue
		}
		var files []*ast.File
		for _, name := range p.GoFiles {
			files = append(files, c.parse(t, filepath.Join(dir, name), nil))
		}
		for _, problem := range c.check(t, dir, files...) {
			t.Error(problem)
		}
	}
	assert.Contains(t, c.checked, root)
	assert.NotEmpty(t, c.owners)
}

// TestHouse_CoreWritesFindFaults checks one function at a time against a small model of the core.
func TestHouse_CoreWritesFindFaults(t *testing.T) {
	inRoot(t)
	const model = `package core
		import "sync/atomic"
		type Upcalls interface{ Hook() }
		type storage struct{ Open bool }
		type DB struct { storage; Above Upcalls; Closed atomic.Bool }
		type Kind struct{ Name string }
		type flags struct{ Known bool }
		type Tail struct{ N int }
		func (t *Tail) Reset() { t.N = 0 }
		type unsavedWrites struct{ N int }
		type spacing struct{}
		type step struct{}
		type Machine struct { flags; Kind *Kind; Keys []int; Pos atomic.Int64; Tail Tail; Unsaved *unsavedWrites }
		type Draft struct { Machine *Machine; Seq int }
		func write(db *DB, d *Draft) { d.Seq++; d.Machine.Pos.Store(1); db.Above.Hook() }`
	c := newWriteCheck(compiled(t, "sync/atomic"))
	require.Empty(t, c.check(t, coreDir, c.parse(t, "model.go", model)))

	const feature = "internal/feature/timers"
	for _, test := range []struct{ dir, code, want string }{
		{feature, "print(d.Seq, d.Machine.Pos.Load(), &d.Seq)", ""},
		{feature, "db.Closed.Store(true)", ""},
		{assemblyDir, "db.Open, d.Machine.Kind.Name = true, ``", ""},

		{feature, "db.Above.Hook()", "makes upcalls"},
		{feature, "d.Seq = 1", "changes a Draft"},
		{feature, "d.Seq++", "changes a Draft"},
		{feature, "*d = core.Draft{}", "changes a Draft"},
		{feature, "for d.Seq = range 3 {}", "changes a Draft"},
		{feature, "p := &d.Seq; *p = 1", "changes a Draft"},
		{feature, "var i struct{ *core.Draft }; i.Seq = 1", "changes a Draft"},
		{".", "d.Seq = 1", "changes a Draft"},
		{feature, "d.Machine.Known = true", "changes a Machine"},
		{feature, "d.Machine.Tail.Reset()", "changes a Machine"},
		{feature, "var t *core.Tail; *t = core.Tail{}", "changes a Machine"},
		{feature, "u := d.Machine.Unsaved; u.N = 0", "changes a Machine"},
		{feature, "d.Machine.Keys[0] = 1", "changes a Machine"},
		{feature, "clear(d.Machine.Keys[1:])", "changes a Machine"},
		{assemblyDir, "d.Machine.Pos.Store(1)", "changes a Machine"},
		{feature, "d.Machine.Kind.Name = ``", "changes a Kind"},
		{feature, "db.Open = true", "changes a DB"},
		{registrationDir, "db.Open = true", "changes a DB"},
	} {
		code := fmt.Sprintf("package p; import %q; func f(db *core.DB, d *core.Draft) { %s }", root+"/"+coreDir, test.code)
		problems := c.check(t, test.dir, c.parse(t, "case.go", code))
		if test.want == "" {
			assert.Empty(t, problems, test.code)
		} else {
			assert.Contains(t, strings.Join(problems, "\n"), test.want, test.code)
		}
	}
}

// A listedPackage is a package as "go list" describes it.
type listedPackage struct {
	ImportPath, Export string
	GoFiles            []string
}

// compiled lists a package and its dependencies, each after those that it imports.
func compiled(t *testing.T, name string) (packages []listedPackage) {
	list := exec.CommandContext(t.Context(), "go", "list", "-export", "-deps", "-json=ImportPath,Export,GoFiles", name)
	list.Stderr = t.Output()
	out, err := list.Output()
	require.NoError(t, err)
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		var p listedPackage
		require.NoError(t, d.Decode(&p))
		packages = append(packages, p)
	}
	return packages
}

// A writeCheck type-checks the core, and then the packages that use it.
type writeCheck struct {
	fset    *token.FileSet
	info    *types.Info
	checked map[string]*types.Package // by import path
	others  types.Importer
	owners  map[types.Object]guardedType // of the guarded types, their parts and the fields of both
	upcalls []*types.Func
}

func newWriteCheck(packages []listedPackage) *writeCheck {
	exports := map[string]string{}
	for _, p := range packages {
		exports[p.ImportPath] = p.Export
	}
	fset := token.NewFileSet()
	return &writeCheck{
		fset:    fset,
		info:    &types.Info{Uses: map[*ast.Ident]types.Object{}, Types: map[ast.Expr]types.TypeAndValue{}},
		checked: map[string]*types.Package{},
		others:  importer.ForCompiler(fset, "gc", func(name string) (io.ReadCloser, error) { return os.Open(exports[name]) }),
		owners:  map[types.Object]guardedType{},
	}
}

// Import implements types.Importer.
func (c *writeCheck) Import(name string) (*types.Package, error) {
	if p := c.checked[name]; p != nil {
		return p, nil
	}
	return c.others.Import(name)
}

// parse parses text, or the named file if text is nil.
func (c *writeCheck) parse(t *testing.T, name string, text any) *ast.File {
	f, err := parser.ParseFile(c.fset, name, text, parser.SkipObjectResolution)
	require.NoError(t, err)
	return f
}

// check returns the violations in the package in dir.
func (c *writeCheck) check(t *testing.T, dir string, files ...*ast.File) (problems []string) {
	pkg, err := (&types.Config{Importer: c}).Check(path.Join(root, dir), c.fset, files, c.info)
	require.NoError(t, err)
	c.checked[pkg.Path()] = pkg
	if dir == coreDir {
		c.readCore(t, pkg)
		return nil
	}
	report := func(at ast.Expr, rule string) {
		problems = append(problems, fmt.Sprintf("%s: %s: %s", c.fset.Position(at.Pos()), types.ExprString(at), rule))
	}
	for _, f := range files {
		c.eachWrite(f, func(target ast.Expr, assigned bool) {
			g, guarded := c.ownerOf(target)
			completesKind := dir == registrationDir && g.name == "Kind"
			assignedByFeature := assigned && isFeature(dir) && !completesKind
			if guarded && (!g.assembled || assignedByFeature) {
				report(target, "only the core changes a "+g.name+": add a method there")
			}
		})
		for n := range ast.Preorder(f) {
			id, _ := n.(*ast.Ident)
			if used, ok := c.info.Uses[id].(*types.Func); ok && slices.Contains(c.upcalls, used) {
				report(id, "only the core makes upcalls: import the feature")
			}
		}
	}
	return problems
}

// readCore finds the guarded types and the upcalls.
func (c *writeCheck) readCore(t *testing.T, core *types.Package) {
	lookup := func(name string) *types.TypeName {
		typ, ok := core.Scope().Lookup(name).(*types.TypeName)
		require.True(t, ok, "the core has no type %s", name)
		return typ
	}
	for _, g := range guardedTypes {
		c.guard(lookup(g.name), g)
		for _, name := range g.parts {
			c.guard(lookup(name), g)
		}
	}
	c.upcalls = slices.Collect(lookup("Upcalls").Type().Underlying().(*types.Interface).Methods())
}

// guard records the owner of typ, of its fields, and of the core's structs that it contains.
func (c *writeCheck) guard(typ *types.TypeName, owner guardedType) {
	s, ok := typ.Type().Underlying().(*types.Struct)
	if !ok || !within(root+"/"+coreDir, typ.Pkg().Path()) {
		return
	}
	c.owners[typ] = owner
	for f := range s.Fields() {
		c.owners[f] = owner
		if part, ok := f.Type().(*types.Named); ok {
			c.guard(part.Obj(), owner)
		}
	}
}

// eachWrite calls fn for each expression that f assigns to, or may change through its address.
func (c *writeCheck) eachWrite(f *ast.File, fn func(target ast.Expr, assigned bool)) {
	ast.PreorderStack(f, nil, func(n ast.Node, stack []ast.Node) bool {
		switch n := n.(type) {
		case *ast.AssignStmt:
			for _, target := range n.Lhs {
				fn(target, true)
			}
		case *ast.IncDecStmt:
			fn(n.X, true)
		case *ast.RangeStmt:
			fn(n.Key, true)
			fn(n.Value, true)
		case *ast.CallExpr:
			if c.info.Types[n.Fun].IsBuiltin() && slices.Contains([]string{"clear", "copy", "delete"}, types.ExprString(n.Fun)) {
				fn(n.Args[0], true)
			}
		case *ast.UnaryExpr:
			if _, argument := stack[len(stack)-1].(*ast.CallExpr); n.Op == token.AND && !argument {
				fn(n.X, false)
			}
		case *ast.SelectorExpr:
			if c.takesAddress(n) && !slices.Contains(readingMethods, n.Sel.Name) {
				fn(n.X, false)
			}
		}
		return true
	})
}

// takesAddress reports whether s selects a method that gets the address of s.X.
func (c *writeCheck) takesAddress(s *ast.SelectorExpr) bool {
	isPointer := func(t types.Type) bool {
		_, ok := t.Underlying().(*types.Pointer)
		return ok
	}
	m, ok := c.info.Uses[s.Sel].(*types.Func)
	return ok && m.Signature().Recv() != nil && isPointer(m.Signature().Recv().Type()) && !isPointer(c.info.TypeOf(s.X))
}

// ownerOf returns the innermost guarded type that e is a part of. For a field of a draft's
// machine, that is Machine.
func (c *writeCheck) ownerOf(e ast.Expr) (g guardedType, ok bool) {
	for !ok {
		switch x := ast.Unparen(e).(type) {
		case *ast.SelectorExpr:
			g, ok = c.owners[c.info.Uses[x.Sel]]
			e = x.X
		case *ast.StarExpr:
			if typ, named := c.info.TypeOf(x).(*types.Named); named {
				g, ok = c.owners[typ.Obj()]
			}
			e = x.X
		case *ast.IndexExpr:
			e = x.X
		case *ast.SliceExpr:
			e = x.X
		default:
			return g, false
		}
	}
	return g, true
}
