package repo_test

import (
	"go/ast"
	"go/doc"
	"go/doc/comment"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// documented parses the package, including its examples.
func documented(t *testing.T) *doc.Package {
	t.Helper()
	set := token.NewFileSet()
	names, err := filepath.Glob("*.go")
	require.NoError(t, err)
	var files []*ast.File
	for _, name := range names {
		f, err := parser.ParseFile(set, name, nil, parser.ParseComments)
		require.NoError(t, err)
		files = append(files, f)
	}
	p, err := doc.NewFromFiles(set, files, root)
	require.NoError(t, err)
	return p
}

// TestDoc_Package checks that the package documentation links only to names that exist.
func TestDoc_Package(t *testing.T) {
	inRoot(t)
	p := documented(t)
	names, examples := map[string]bool{}, map[string]bool{}
	for _, ex := range p.Examples {
		examples[ex.Name] = true
	}
	funcs := func(fs []*doc.Func) {
		for _, f := range fs {
			name := strings.TrimPrefix(strings.Split(strings.TrimPrefix(f.Recv, "*"), "[")[0]+"."+f.Name, ".")
			names[name] = true
			examples[name] = examples[name] || len(f.Examples) > 0
		}
	}
	values := func(vs []*doc.Value) {
		for _, v := range vs {
			for _, name := range v.Names {
				names[name] = true
			}
		}
	}
	funcs(p.Funcs)
	values(p.Consts)
	values(p.Vars)
	for _, typ := range p.Types {
		names[typ.Name] = true
		examples[typ.Name] = len(typ.Examples) > 0
		funcs(typ.Funcs)
		funcs(typ.Methods)
		values(typ.Consts)
		values(typ.Vars)
	}

	// The default parser leaves a link to an unknown name as plain text, which would hide it.
	parser := p.Parser()
	parser.LookupSym = func(recv, name string) bool { return true }
	var check func(blocks []comment.Block)
	check = func(blocks []comment.Block) {
		for _, block := range blocks {
			switch b := block.(type) {
			case *comment.List:
				for _, item := range b.Items {
					check(item.Content)
				}
			case *comment.Paragraph:
				for _, text := range b.Text {
					if link, ok := text.(*comment.DocLink); ok && link.ImportPath == "" {
						name := strings.TrimPrefix(link.Recv+"."+link.Name, ".")
						assert.True(t, names[name], "%s is not a name of the package", name)
					}
				}
			}
		}
	}
	check(parser.Parse(p.Doc).Content)
	assert.True(t, examples["Register"], "the package doc promises it")
}

// Every example has an output, so that it runs.
func TestDoc_Examples(t *testing.T) {
	inRoot(t)
	n := 0
	require.NoError(t, filepath.WalkDir(".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || !strings.HasSuffix(name, "_test.go") || strings.Contains(filepath.ToSlash(name), "testdata/") {
			return err
		}
		f, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments)
		if err != nil {
			return err
		}
		if strings.HasPrefix(filepath.ToSlash(name), "engine/etcd/") || strings.HasPrefix(filepath.ToSlash(name), "engine/postgres/") || strings.HasPrefix(filepath.ToSlash(name), "s3/") {
			return nil // their examples need a server, so they are compiled only
		}
		for _, ex := range doc.Examples(f) {
			n++
			assert.True(t, ex.Output != "" || ex.EmptyOutput, "%s: Example%s has no output", path.Clean(filepath.ToSlash(name)), ex.Name)
		}
		return nil
	}))
	assert.NotZero(t, n, "no examples were found")
}
