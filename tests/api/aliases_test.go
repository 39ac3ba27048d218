package api_test

import (
	"go/ast"
	"go/doc/comment"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// go doc does not show the members of an alias, so the alias's comment lists them in a code block.
// TestAliases_ListTheirMembers checks that each list has exactly the exported fields and methods of
// the type, with their types, and a comment for each field.
func TestAliases_ListTheirMembers(t *testing.T) {
	const root = "../.."
	_, packages := load(t, root)
	checked := 0
	for _, p := range packages {
		eachExported(p, func(o types.Object) {
			named := aliased(o)
			if named == nil {
				return
			}
			checked++
			dir := filepath.Join(root, strings.TrimPrefix(p.Path(), module))
			listed := listedMembers(t, typeComment(t, dir, o.Name()))
			assert.ElementsMatch(t, declaredMembers(p, named.Origin()), listed,
				"list A is the type, and list B is the comment of %s.%s", p.Name(), o.Name())
		})
	}
	assert.NotZero(t, checked, "no aliases were found")
}

// declaredMembers returns the exported fields and methods of named, as a user of p spells them.
func declaredMembers(p *types.Package, named *types.Named) (members []string) {
	spell := func(typ types.Type) string {
		s := types.TypeString(typ, func(other *types.Package) string {
			if !isPublic(other.Path()) && strings.HasPrefix(other.Path(), module) {
				return "" // Users know these types by aliases of the same name.
			}
			return other.Name()
		})
		eachExported(p, func(o types.Object) {
			if target := aliased(o); target != nil {
				s = strings.ReplaceAll(s, target.Obj().Pkg().Name()+"."+target.Obj().Name(), o.Name())
			}
		})
		return s
	}
	if s, ok := named.Underlying().(*types.Struct); ok {
		for f := range s.Fields() {
			switch {
			case !f.Exported():
			case f.Embedded():
				members = append(members, spell(f.Type()))
			default:
				members = append(members, f.Name()+" "+spell(f.Type()))
			}
		}
	}
	for m := range named.Methods() {
		if m.Exported() {
			members = append(members, m.Name()+strings.TrimPrefix(spell(m.Type()), "func"))
		}
	}
	return members
}

// listedMembers returns the entries of the code block that follows a paragraph such as "Its fields
// are:". An entry such as "From, To uint64" counts as two.
func listedMembers(t *testing.T, doc string) (members []string) {
	blocks := new(comment.Parser).Parse(doc).Content
	for i, block := range blocks {
		code, ok := block.(*comment.Code)
		if !ok || i == 0 {
			continue
		}
		before := new(comment.Printer).Text(&comment.Doc{Content: blocks[i-1 : i]})
		if !strings.HasPrefix(string(before), "Its ") {
			continue
		}
		for line := range strings.Lines(code.Text) {
			entry, remark, _ := strings.Cut(line, "//")
			words := strings.Fields(entry)
			if len(words) == 0 {
				continue
			}
			if strings.Contains(words[0], "(") {
				members = append(members, strings.Join(words, " "))
				continue
			}
			assert.NotEmpty(t, strings.TrimSpace(remark), "the field %q has no comment", entry)
			last := 0 // the index of the last name
			for strings.HasSuffix(words[last], ",") {
				last++
			}
			typ := strings.Join(words[last+1:], " ")
			for _, name := range words[:last+1] {
				members = append(members, strings.TrimSpace(strings.TrimSuffix(name, ",")+" "+typ))
			}
		}
	}
	return members
}

// typeComment returns the doc comment of a type that the package in dir declares.
func typeComment(t *testing.T, dir, name string) string {
	files, err := filepath.Glob(filepath.Join(dir, "*.go"))
	require.NoError(t, err)
	for _, file := range files {
		if strings.HasSuffix(file, "_test.go") || !strings.Contains(read(t, file), "type "+name) {
			continue
		}
		f, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.ParseComments)
		require.NoError(t, err)
		for _, d := range f.Decls {
			g, ok := d.(*ast.GenDecl)
			if ok && g.Tok == token.TYPE && g.Specs[0].(*ast.TypeSpec).Name.Name == name {
				return g.Doc.Text()
			}
		}
	}
	require.Failf(t, "no declaration", "%s does not declare the type %s by itself", dir, name)
	return ""
}
