// Command findtests selects tests by their source code. It prints the arguments for go test that
// run them, one per line: a -run flag, and the directories of their packages.
//
// usage: findtests [-direct] [-rest TAG] REGEXP DIRECTORY...
//
// A test is selected if REGEXP matches its source, or the source of a function, variable or type
// in the package's test files that it uses, however indirectly. With -direct, only its own source
// counts. Since there is one -run flag, a test of the same name in another listed package runs too.
//
// With -rest, it selects the tests that REGEXP does not select, in the files whose build constraint
// names TAG. Build constraints are otherwise ignored.
//
// It fails if it finds no test, so that an outdated expression does not go unnoticed.
package main

import (
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"log"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

func main() {
	log.SetFlags(0)
	log.SetPrefix("findtests: ")
	direct := flag.Bool("direct", false, "ignore the declarations that a test uses")
	rest := flag.String("rest", "", "select the other tests in the files with this build `tag`")
	flag.Parse()
	if flag.NArg() < 2 {
		log.Fatal("usage: findtests [-direct] [-rest TAG] REGEXP DIRECTORY...")
	}
	re, err := regexp.Compile(flag.Arg(0))
	if err != nil {
		log.Fatal(err)
	}
	args, err := arguments(re, *direct, *rest, flag.Args()[1:])
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(strings.Join(args, "\n"))
}

// arguments returns the arguments for go test that run the selected tests in dirs.
func arguments(re *regexp.Regexp, direct bool, rest string, dirs []string) ([]string, error) {
	var tests, packages []string
	for _, dir := range dirs {
		decls, err := declarations(dir)
		if err != nil {
			return nil, err
		}
		found := selected(decls, re, direct)
		if rest != "" {
			found = others(decls, rest, found)
		}
		if len(found) > 0 {
			tests, packages = append(tests, found...), append(packages, dir)
		}
	}
	if len(tests) == 0 && rest != "" {
		return nil, fmt.Errorf("no other test has the tag %s", rest)
	}
	if len(tests) == 0 {
		return nil, fmt.Errorf("no test matches %s", re)
	}
	slices.Sort(tests)
	return append([]string{"-run=^(" + strings.Join(slices.Compact(tests), "|") + ")$"}, packages...), nil
}

// A declaration is a top-level function, variable, constant or type, or a method.
type declaration struct {
	name   string // for a method, the name of its receiver's type
	source []byte
	uses   map[string]bool // every identifier in the source, except the names after a dot
	tags   []string        // the tags that the file's build constraint names
}

var (
	buildLine = regexp.MustCompile(`(?m)^//go:build (.*)`)
	buildTag  = regexp.MustCompile(`[\w.]+`)
)

// declarations parses the test files in dir.
func declarations(dir string) ([]declaration, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var decls []declaration
	for _, e := range entries {
		if !strings.HasSuffix(e.Name(), "_test.go") {
			continue
		}
		path := filepath.Join(dir, e.Name())
		text, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		fset := token.NewFileSet()
		file, err := parser.ParseFile(fset, path, text, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		var tags []string
		if m := buildLine.FindSubmatch(text[:fset.Position(file.Package).Offset]); m != nil {
			tags = buildTag.FindAllString(string(m[1]), -1)
		}
		add := func(name string, n ast.Node) {
			if name != "_" {
				source := text[fset.Position(n.Pos()).Offset:fset.Position(n.End()).Offset]
				decls = append(decls, declaration{name, source, identifiers(n), tags})
			}
		}
		ast.Inspect(file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				add(owner(n), n)
			case *ast.TypeSpec:
				add(n.Name.Name, n)
			case *ast.ValueSpec:
				for _, id := range n.Names {
					add(id.Name, n)
				}
			default:
				return true
			}
			return false
		})
	}
	return decls, nil
}

// owner returns the name of a function, or of a method's receiver type.
func owner(f *ast.FuncDecl) string {
	if f.Recv != nil {
		for n := range ast.Preorder(f.Recv.List[0].Type) {
			if id, ok := n.(*ast.Ident); ok {
				return id.Name
			}
		}
	}
	return f.Name.Name
}

// identifiers returns the identifiers in n that may refer to a top-level declaration. It does not
// resolve scopes, so a local variable can cause a test to be selected, but never to be missed.
func identifiers(n ast.Node) map[string]bool {
	names, members := map[string]bool{}, map[*ast.Ident]bool{}
	for n := range ast.Preorder(n) {
		switch n := n.(type) {
		case *ast.SelectorExpr:
			members[n.Sel] = true
		case *ast.Ident:
			if !members[n] {
				names[n.Name] = true
			}
		}
	}
	return names
}

// selected returns the names of the selected tests among decls.
func selected(decls []declaration, re *regexp.Regexp, direct bool) []string {
	found := map[string]bool{}
	var mark func(name string)
	mark = func(name string) {
		if found[name] {
			return
		}
		found[name] = true
		for _, d := range decls {
			if !direct && d.uses[name] {
				mark(d.name)
			}
		}
	}
	for _, d := range decls {
		if re.Match(d.source) {
			mark(d.name)
		}
	}
	return slices.DeleteFunc(slices.Collect(maps.Keys(found)), func(name string) bool { return !isTest(name) })
}

// others returns the names of the tests in the files with the given tag, except those in found.
func others(decls []declaration, tag string, found []string) (names []string) {
	for _, d := range decls {
		if isTest(d.name) && slices.Contains(d.tags, tag) && !slices.Contains(found, d.name) {
			names = append(names, d.name)
		}
	}
	return names
}

func isTest(name string) bool {
	return name != "TestMain" && (strings.HasPrefix(name, "Test") || strings.HasPrefix(name, "Fuzz"))
}
