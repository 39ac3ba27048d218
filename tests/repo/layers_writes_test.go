package repo_test

import (
	"go/ast"
	"go/token"
	"go/types"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// readingMethods lists methods that have a pointer receiver, but do not change it.
var readingMethods = []string{"Active", "Load", "current", "record"}

// A guardedType is a struct of the core whose fields features must not change.
type guardedType struct {
	name  string
	parts []string // the types that it owns through pointers
	// wired is set if the wiring and the API fill in the struct. Its fields include services and
	// atomic values, whose methods any layer may call.
	wired bool
}

var guardedTypes = []guardedType{
	{name: "draft", parts: []string{"step"}},
	{name: "machine", parts: []string{"unsavedWrites", "spacing"}},
	{name: "kind", wired: true},
	{name: "DB", wired: true},
}

// fieldOwners maps the guarded types, their private parts and the fields of both to their
// entry in guardedTypes.
type fieldOwners map[types.Object]guardedType

func (owners fieldOwners) add(typ *types.TypeName, owner guardedType) {
	s, ok := typ.Type().Underlying().(*types.Struct)
	if !ok {
		return
	}
	owners[typ] = owner
	for f := range s.Fields() {
		owners[f] = owner
		if part, ok := f.Type().(*types.Named); ok && !part.Obj().Exported() {
			owners.add(part.Obj(), owner)
		}
	}
}

// checkWrites reports the places outside the core that change a guarded type. It cannot see what a
// function does with a pointer that is passed to it, or a write through a copy of a pointer or a
// slice.
func (c *layerCheck) checkWrites(t *testing.T) {
	owners := fieldOwners{}
	for _, g := range guardedTypes {
		for _, name := range append([]string{g.name}, g.parts...) {
			typ, ok := c.pkg.Scope().Lookup(name).(*types.TypeName)
			require.True(t, ok, "the type %s does not exist", name)
			owners.add(typ, g)
		}
	}
	for _, d := range c.decls {
		if d.level == c.level("core") {
			continue
		}
		c.eachWrite(d, func(target ast.Expr, assigned bool) {
			g, ok := c.ownerOf(target, owners)
			if ok && (!g.wired || (assigned && d.level < c.level("wiring"))) {
				c.report(target, "only the core changes a %s: add a method there for %s", g.name, types.ExprString(target))
			}
		})
	}
}

// eachWrite calls fn for each expression that d assigns to, or may change through its address.
func (c *layerCheck) eachWrite(d *declaration, fn func(target ast.Expr, assigned bool)) {
	ast.PreorderStack(d.node, nil, func(n ast.Node, stack []ast.Node) bool {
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
func (c *layerCheck) takesAddress(s *ast.SelectorExpr) bool {
	isPointer := func(t types.Type) bool {
		_, ok := t.Underlying().(*types.Pointer)
		return ok
	}
	m, ok := c.info.Uses[s.Sel].(*types.Func)
	return ok && m.Signature().Recv() != nil && isPointer(m.Signature().Recv().Type()) && !isPointer(c.info.TypeOf(s.X))
}

// ownerOf returns the innermost guarded type that e is a part of. For d.m.seq, that is machine.
func (c *layerCheck) ownerOf(e ast.Expr, owners fieldOwners) (g guardedType, ok bool) {
	for !ok {
		switch x := ast.Unparen(e).(type) {
		case *ast.SelectorExpr:
			g, ok = owners[c.info.Uses[x.Sel]]
			e = x.X
		case *ast.StarExpr:
			if typ, named := c.info.TypeOf(x).(*types.Named); named {
				g, ok = owners[typ.Obj()]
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
