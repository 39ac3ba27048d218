package repo_test

import (
	"bytes"
	"cmp"
	"errors"
	"flag"
	"fmt"
	"go/ast"
	"go/doc"
	"go/format"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/tests/internal/source"
)

// completeExamples lists the packages whose examples must be complete programs.
var completeExamples = []string{".", "analysis", "anomaly", "document", "handover", "monitor", "project", "project/leaderboard", "room", "savepointtest", "view"}

// TestExamples_Complete checks that pkg.go.dev can show each example as a program that a reader can
// copy and run.
func TestExamples_Complete(t *testing.T) {
	inRoot(t)
	n := 0
	for _, dir := range completeExamples {
		require.DirExists(t, dir)
		names, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
		require.NoError(t, err)
		for _, name := range names {
			fset := token.NewFileSet()
			file, err := parser.ParseFile(fset, name, read(t, name), parser.ParseComments)
			require.NoError(t, err)
			for _, example := range doc.Examples(file) {
				n++
				assert.NoError(t, checkProgram(fset, example.Play), "%s: Example%s", name, example.Name)
			}
		}
	}
	assert.NotZero(t, n, "no examples were found")
}

// checkProgram checks the program that go/doc has made of an example. That there is one is not
// enough: if a file has only one example, go/doc takes the entire file, whatever it refers to.
func checkProgram(fset *token.FileSet, play *ast.File) error {
	if play == nil {
		return errors.New("an example must be in a _test package, and may use only the declarations of its own file")
	}
	var text bytes.Buffer
	if err := format.Node(&text, fset, play); err != nil {
		return err
	}
	if strings.Contains(text.String(), "//go:embed") {
		return errors.New("a reader does not have the embedded files")
	}
	program, err := parser.ParseFile(fset, "main.go", text.Bytes(), parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	var problems []error
	for _, spec := range program.Imports {
		imported := strings.Trim(spec.Path.Value, `"`)
		if imported == "testing" || slices.Contains(strings.Split(imported, "/"), "internal") {
			problems = append(problems, fmt.Errorf("a reader's program cannot use %s", imported))
		}
	}
	// Without an importer, the check is fast, and still finds the names that are not declared.
	config := types.Config{Error: func(err error) {
		if e, ok := errors.AsType[types.Error](err); ok && strings.HasPrefix(e.Msg, "undefined: ") {
			problems = append(problems, fmt.Errorf("%s; an example may use only the declarations of its own file", e.Msg))
		}
	}}
	_, _ = config.Check("main", fset, []*ast.File{program}, nil)
	return errors.Join(problems...)
}

var updateLinks = flag.Bool("update", false, "rewrite the links that TestDocs_ExampleLinks checks")

const updateLinksCommand = "go test ./tests/repo -run TestDocs_ExampleLinks -update"

var (
	linkToName  = regexp.MustCompile("\\[`(\\w+(?:\\.\\w+)?)`\\]\\(([^)\\s]*)\\)")
	exampleName = regexp.MustCompile(`^Example([A-Z_]\w*)?$`)
	lineAnchor  = regexp.MustCompile(`#L(\d+)$`)
)

// TestDocs_ExampleLinks checks that a link whose text is a name in backticks leads to the line that
// declares the name, or to its doc comment. It checks all such links to examples, and the links to
// other declarations that have a line number:
//
//	[`ExampleStore_Events`](../example_test.go#L120)
//	[`Room.rejoin`](../examples/adopt/example_test.go#L1)
//
// With -update, it corrects the file and the line of those links.
func TestDocs_ExampleLinks(t *testing.T) {
	inRoot(t)
	index := declarationIndex{}
	for _, page := range markdown(t) {
		text := read(t, page)
		lines, code := strings.Split(text, "\n"), false
		for i, line := range lines {
			if strings.HasPrefix(strings.TrimSpace(line), "```") {
				code = !code
			}
			if code {
				continue
			}
			lines[i] = linkToName.ReplaceAllStringFunc(line, func(link string) string {
				m := linkToName.FindStringSubmatch(link)
				name, target := m[1], m[2]
				want, err := index.target(t, page, name, target)
				if err != nil {
					t.Errorf("%s:%d: %s: %v", page, i+1, link, err)
					return link
				}
				if want != target && !*updateLinks {
					t.Errorf("%s:%d: %s must lead to %s; run: %s", page, i+1, link, want, updateLinksCommand)
				}
				return "[`" + name + "`](" + want + ")"
			})
		}
		if updated := strings.Join(lines, "\n"); *updateLinks && updated != text {
			require.NoError(t, os.WriteFile(filepath.FromSlash(page), []byte(updated), 0o644))
		}
	}
}

// A declaration is the place where a name is declared.
type declaration struct {
	name, file    string
	docLine, line int // equal if there is no doc comment
}

// A declarationIndex holds the declarations of each Go file that has been parsed so far.
type declarationIndex map[string][]declaration

// target returns what a link from page to name must lead to. That is the link's current target if
// it is right, or if the convention does not cover the link.
func (x declarationIndex) target(t *testing.T, page, name, current string) (string, error) {
	anchor := lineAnchor.FindStringSubmatch(current)
	if scheme.MatchString(current) || anchor == nil && !exampleName.MatchString(name) {
		return current, nil
	}
	file, _, _ := strings.Cut(current, "#")
	file = path.Join(path.Dir(page), file)
	d, err := x.find(t, name, file)
	if err != nil {
		return "", err
	}
	if anchor != nil && d.file == file {
		if line, _ := strconv.Atoi(anchor[1]); d.docLine <= line && line <= d.line {
			return current, nil
		}
	}
	relative, err := filepath.Rel(path.Dir(page), d.file)
	return fmt.Sprintf("%s#L%d", filepath.ToSlash(relative), d.line), err
}

// find looks for a name in the linked file, and then in that file's directory. It looks for an
// example in the entire tree too.
func (x declarationIndex) find(t *testing.T, name, linked string) (declaration, error) {
	dir := linked
	if path.Ext(linked) != "" {
		dir = path.Dir(linked)
	}
	files, err := filepath.Glob(filepath.Join(dir, "*.go"))
	require.NoError(t, err)
	found := x.lookUp(t, name, files)
	if i := slices.IndexFunc(found, func(d declaration) bool { return d.file == linked }); i >= 0 {
		return found[i], nil
	}
	if len(found) == 0 && exampleName.MatchString(name) {
		dir, files = "the tree", nil
		source.Walk(t, func(file string) {
			if strings.HasSuffix(file, "_test.go") && !strings.Contains(file, "testdata/") && strings.Contains(read(t, file), "func "+name+"(") {
				files = append(files, file)
			}
		})
		found = x.lookUp(t, name, files)
	}
	switch len(found) {
	case 0:
		return declaration{}, fmt.Errorf("no file in %s declares %s", dir, name)
	case 1:
		return found[0], nil
	}
	return declaration{}, fmt.Errorf("both %s and %s declare %s; link to the one that you mean, and run: %s", found[0].file, found[1].file, name, updateLinksCommand)
}

// lookUp returns the declarations of a name in some files.
func (x declarationIndex) lookUp(t *testing.T, name string, files []string) (found []declaration) {
	for _, file := range files {
		file = filepath.ToSlash(file)
		if _, parsed := x[file]; !parsed {
			x[file] = declarationsIn(t, file)
		}
		for _, d := range x[file] {
			if d.name == name {
				found = append(found, d)
			}
		}
	}
	return found
}

// declarationsIn lists the functions, types, variables, constants and methods of a file. The name of
// a method is T.Method.
func declarationsIn(t *testing.T, file string) (list []declaration) {
	fset := token.NewFileSet()
	parsed, err := parser.ParseFile(fset, file, read(t, file), parser.ParseComments|parser.SkipObjectResolution)
	require.NoError(t, err)
	add := func(prefix string, name *ast.Ident, comment *ast.CommentGroup) {
		line := fset.Position(name.Pos()).Line
		d := declaration{prefix + name.Name, file, line, line}
		if comment != nil {
			d.docLine = fset.Position(comment.Pos()).Line
		}
		list = append(list, d)
	}
	for _, decl := range parsed.Decls {
		switch d := decl.(type) {
		case *ast.FuncDecl:
			prefix := ""
			if d.Recv != nil {
				receiver, _, _ := strings.Cut(types.ExprString(d.Recv.List[0].Type), "[")
				prefix = strings.TrimPrefix(receiver, "*") + "."
			}
			add(prefix, d.Name, d.Doc)
		case *ast.GenDecl:
			for _, spec := range d.Specs {
				switch s := spec.(type) {
				case *ast.TypeSpec:
					add("", s.Name, cmp.Or(s.Doc, d.Doc))
				case *ast.ValueSpec:
					for _, name := range s.Names {
						add("", name, cmp.Or(s.Doc, d.Doc))
					}
				}
			}
		}
	}
	return list
}
