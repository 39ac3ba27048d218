package api_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const module = "github.com/liap-tui/savepoint"

// names lists the exports of the public packages of the module in dir, according to the compiler.
func names(t *testing.T, dir string) []string {
	t.Helper()
	root, packages := load(t, dir)
	l := lister{hidden: map[types.Object]string{}}
	if root != nil { // The other modules name types by the root's aliases too.
		eachExported(root, l.noteAlias)
	}
	l.names(packages)
	return l.lines
}

// load returns the public packages of the module in dir, and the root package if they depend on it.
func load(t *testing.T, dir string) (root *types.Package, packages []*types.Package) {
	t.Helper()
	// Only the public packages are compiled, with their dependencies.
	var public []string
	for _, p := range goList(t, dir, "./...") {
		if isPublic(p.ImportPath) && p.Name != "main" && len(p.GoFiles) > 0 {
			public = append(public, p.ImportPath)
		}
	}
	if public == nil {
		return nil, nil
	}
	exports := map[string]string{} // maps import paths to export data files
	for _, p := range goList(t, dir, append([]string{"-export", "-deps"}, public...)...) {
		exports[p.ImportPath] = p.Export
	}
	imports := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
	if exports[module] != "" {
		var err error
		root, err = imports.Import(module)
		require.NoError(t, err)
	}
	for _, path := range public {
		p, err := imports.Import(path)
		require.NoError(t, err)
		packages = append(packages, p)
	}
	return root, packages
}

// A listedPackage is a package as "go list" describes it.
type listedPackage struct {
	ImportPath, Export, Name string
	GoFiles                  []string
}

// goList runs "go list" in dir.
func goList(t *testing.T, dir string, args ...string) (packages []listedPackage) {
	t.Helper()
	list := exec.Command("go", append([]string{"list", "-json=ImportPath,Export,Name,GoFiles"}, args...)...)
	list.Dir = dir
	var problem bytes.Buffer
	list.Stderr = &problem
	out, err := list.Output()
	require.NoError(t, err, "go list in %s: %s", dir, &problem)
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		var p listedPackage
		require.NoError(t, d.Decode(&p))
		packages = append(packages, p)
	}
	return packages
}

// isPublic reports whether applications may import a package. Examples and tests are not public.
func isPublic(path string) bool {
	rest, ours := strings.CutPrefix(path, module)
	parts := strings.Split(rest, "/")
	return ours && !slices.Contains(parts, "internal") && (len(parts) < 2 || (parts[1] != "examples" && parts[1] != "tests"))
}

// A lister lists the public API of packages, one feature per line. It ignores parameter names, and
// treats an alias as the type that it denotes.
type lister struct {
	lines  []string
	hidden map[types.Object]string // the spelling of types that applications cannot name, or can name only by an alias
	queue  []*types.Named          // hidden types without an alias whose members are not listed yet
}

func (l *lister) names(packages []*types.Package) {
	for _, p := range packages {
		eachExported(p, l.noteAlias)
	}
	for _, p := range packages {
		eachExported(p, l.object)
	}
	for len(l.queue) > 0 {
		named := l.queue[0]
		l.queue = l.queue[1:]
		l.members(l.hidden[named.Obj()]+":", "", named)
	}
	slices.Sort(l.lines)
	l.lines = slices.Compact(l.lines)
}

func eachExported(p *types.Package, do func(types.Object)) {
	for _, name := range p.Scope().Names() {
		if o := p.Scope().Lookup(name); o.Exported() {
			do(o)
		}
	}
}

// noteAlias records o as the spelling of a hidden type, if it is an alias of one.
func (l *lister) noteAlias(o types.Object) {
	if named := aliased(o); named != nil && !reachable(named.Obj()) {
		l.hidden[named.Obj()] = place(o.Pkg()) + "." + o.Name()
	}
}

// aliased returns the type that the alias o denotes, or nil if o is not an alias.
func aliased(o types.Object) *types.Named {
	if t, ok := o.(*types.TypeName); ok && t.IsAlias() {
		named, _ := types.Unalias(t.Type()).(*types.Named)
		return named
	}
	return nil
}

// reachable reports whether applications can name a type in the package that declares it.
func reachable(o types.Object) bool {
	return o.Pkg() == nil || (o.Exported() && !slices.Contains(strings.Split(o.Pkg().Path(), "/"), "internal"))
}

// place returns the path of a package, abbreviated if the package is ours.
func place(p *types.Package) string {
	if rest, ours := strings.CutPrefix(p.Path(), module); ours {
		return "savepoint" + rest
	}
	return p.Path()
}

func (l *lister) add(format string, args ...any) {
	l.lines = append(l.lines, fmt.Sprintf(format, args...))
}

func (l *lister) object(o types.Object) {
	in := place(o.Pkg()) + ":"
	switch o := o.(type) {
	case *types.Const:
		l.add("%s const %s %s = %s", in, o.Name(), l.text(o.Type()), o.Val().ExactString())
	case *types.Var:
		l.add("%s var %s %s", in, o.Name(), l.text(o.Type()))
	case *types.Func:
		l.add("%s func %s%s", in, o.Name(), l.signature(o.Signature()))
	case *types.TypeName:
		if named := aliased(o); o.IsAlias() && (named == nil || reachable(named.Obj())) {
			l.add("%s type %s = %s", in, o.Name(), l.text(o.Type()))
		} else {
			l.members(in, o.Name(), types.Unalias(o.Type()).(*types.Named))
		}
	}
}

// members lists a type. The name is empty if applications cannot refer to the type, in which case
// only its members matter.
func (l *lister) members(in, name string, t *types.Named) {
	line := func(format string, args ...any) {
		if name != "" || !strings.HasPrefix(format, "type ") {
			l.lines = append(l.lines, in+" "+strings.Join(strings.Fields(fmt.Sprintf(format, args...)), " "))
		}
	}
	whole := name + l.parameters(t.TypeParams())
	if types.Comparable(t) && !types.IsInterface(t) {
		line("type %s comparable", whole)
	}
	switch u := t.Underlying().(type) {
	case *types.Struct:
		line("type %s struct", whole)
		l.fields(line, name, u)
	case *types.Interface:
		line("type %s %s", whole, l.text(u))
		return
	default:
		line("type %s %s", whole, l.text(u))
	}
	values := types.NewMethodSet(t)
	for s := range types.NewMethodSet(types.NewPointer(t)).Methods() {
		if !s.Obj().Exported() {
			continue
		}
		receiver := name
		if values.Lookup(s.Obj().Pkg(), s.Obj().Name()) == nil {
			receiver = "*" + name
		}
		line("method (%s) %s%s", receiver, s.Obj().Name(), l.signature(s.Type().(*types.Signature)))
	}
}

// fields lists the exported fields, including those promoted from an unexported embedded struct.
func (l *lister) fields(line func(string, ...any), name string, s *types.Struct) {
	for i := range s.NumFields() {
		f, tag := s.Field(i), ""
		if s.Tag(i) != "" {
			tag = " `" + s.Tag(i) + "`"
		}
		switch inner, isStruct := f.Type().Underlying().(*types.Struct); {
		case f.Exported() && f.Embedded():
			line("field %s embeds %s%s", name, l.text(f.Type()), tag)
		case f.Exported():
			line("field %s.%s %s%s", name, f.Name(), l.text(f.Type()), tag)
		case f.Embedded() && isStruct:
			l.fields(line, name, inner)
		}
	}
}

// text formats a type as applications see it.
func (l *lister) text(t types.Type) string {
	switch t := types.Unalias(t).(type) {
	case *types.Basic:
		if t.Kind() == types.Byte {
			return "byte"
		}
		if t.Kind() < types.UnsafePointer {
			return types.Typ[t.Kind()].Name()
		}
		return t.Name()
	case *types.Named:
		return l.named(t.Obj(), t) + l.arguments(t.TypeArgs())
	case *types.TypeParam:
		return fmt.Sprint("$", t.Index())
	case *types.Pointer:
		return "*" + l.text(t.Elem())
	case *types.Slice:
		return "[]" + l.text(t.Elem())
	case *types.Array:
		return fmt.Sprintf("[%d]%s", t.Len(), l.text(t.Elem()))
	case *types.Map:
		return "map[" + l.text(t.Key()) + "]" + l.text(t.Elem())
	case *types.Chan:
		return []string{"chan ", "chan<- ", "<-chan "}[t.Dir()] + "(" + l.text(t.Elem()) + ")"
	case *types.Signature:
		return "func" + l.signature(t)
	case *types.Struct:
		var fields []string
		for i := range t.NumFields() {
			fields = append(fields, strings.TrimSpace(t.Field(i).Name()+" "+l.text(t.Field(i).Type())+" "+t.Tag(i)))
		}
		return "struct{" + strings.Join(fields, "; ") + "}"
	case *types.Union:
		var terms []string
		for term := range t.Terms() {
			tilde := ""
			if term.Tilde() {
				tilde = "~"
			}
			terms = append(terms, tilde+l.text(term.Type()))
		}
		return strings.Join(terms, " | ")
	case *types.Interface:
		return l.methods(t)
	}
	panic(fmt.Sprintf("a type that the lister does not know: %T", t))
}

// methods formats an interface with all the methods that an application must implement, including
// embedded ones.
func (l *lister) methods(t *types.Interface) string {
	if t.Empty() {
		return "any"
	}
	var parts []string
	for m := range t.Methods() {
		if !m.Exported() {
			parts = append(parts, "and methods that no program can have")
			continue
		}
		parts = append(parts, m.Name()+l.signature(m.Signature()))
	}
	if t.IsComparable() {
		parts = append(parts, "comparable")
	}
	for e := range t.EmbeddedTypes() {
		if !types.IsInterface(e) {
			parts = append(parts, l.text(e))
		}
	}
	slices.Sort(parts)
	return "interface{" + strings.Join(slices.Compact(parts), "; ") + "}"
}

// named returns the name of a type. The members of a hidden type are listed too, because
// applications can use them.
func (l *lister) named(o *types.TypeName, t *types.Named) string {
	if o.Pkg() == nil {
		return o.Name()
	}
	if _, known := l.hidden[o]; !known && !reachable(o) && strings.HasPrefix(o.Pkg().Path(), module) {
		l.hidden[o] = place(o.Pkg()) + ".(unexported)"
		l.queue = append(l.queue, t.Origin())
	}
	if name := l.hidden[o]; name != "" {
		return name
	}
	return place(o.Pkg()) + "." + o.Name()
}

func (l *lister) arguments(list *types.TypeList) string {
	var all []string
	for t := range list.Types() {
		all = append(all, l.text(t))
	}
	if all == nil {
		return ""
	}
	return "[" + strings.Join(all, ", ") + "]"
}

func (l *lister) parameters(list *types.TypeParamList) string {
	var all []string
	for p := range list.TypeParams() {
		all = append(all, l.text(p)+" "+l.text(p.Constraint()))
	}
	if all == nil {
		return ""
	}
	return "[" + strings.Join(all, ", ") + "]"
}

// signature returns type parameters, parameters and results, without their names.
func (l *lister) signature(s *types.Signature) string {
	tuple := func(list *types.Tuple, variadic bool) (all []string) {
		for v := range list.Variables() {
			all = append(all, l.text(v.Type()))
		}
		if variadic {
			all[len(all)-1] = "..." + strings.TrimPrefix(all[len(all)-1], "[]")
		}
		return all
	}
	results := strings.Join(tuple(s.Results(), false), ", ")
	if s.Results().Len() > 1 {
		results = "(" + results + ")"
	}
	if results != "" {
		results = " " + results
	}
	return l.parameters(s.TypeParams()) + "(" + strings.Join(tuple(s.Params(), s.Variadic()), ", ") + ")" + results
}
