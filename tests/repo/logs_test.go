package repo_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/tests/internal/source"
)

// TestHouse_LogMessages checks that the messages of all modules are constant, so that a log viewer
// can group them. A function may pass on its parameter "message", and its callers are then checked.
func TestHouse_LogMessages(t *testing.T) {
	inRoot(t)
	fset := token.NewFileSet()
	packages := map[string][]*ast.File{}
	constants := map[string]bool{}
	source.Walk(t, func(name string) {
		ofTests := strings.HasSuffix(name, "_test.go") || strings.HasPrefix(name, "tests/") || strings.HasPrefix(name, "internal/test/")
		if path.Ext(name) != ".go" || ofTests {
			return
		}
		file, err := parser.ParseFile(fset, name, nil, parser.SkipObjectResolution)
		require.NoError(t, err)
		packages[path.Dir(name)] = append(packages[path.Dir(name)], file)
		for _, constant := range constantsOf(file) {
			constants[file.Name.Name+"."+constant] = true
		}
	})
	checked := 0
	for _, files := range packages {
		for _, file := range files {
			for _, message := range messagesOf(file, files) {
				assert.True(t, isConstant(message, file.Name.Name, constants),
					"%v: the message is built at run time: move its variable parts to attributes", fset.Position(message.Pos()))
				checked++
			}
		}
	}
	assert.Greater(t, checked, 150)
}

func constantsOf(file *ast.File) (names []string) {
	for n := range ast.Preorder(file) {
		if d, ok := n.(*ast.GenDecl); ok && d.Tok == token.CONST {
			for _, spec := range d.Specs {
				for _, name := range spec.(*ast.ValueSpec).Names {
					names = append(names, name.Name)
				}
			}
		}
	}
	return names
}

// messagesOf returns the expressions in a file that become the messages of log records.
func messagesOf(file *ast.File, pkg []*ast.File) (messages []ast.Expr) {
	wrappers := logWrappers(pkg)
	ast.PreorderStack(file, nil, func(n ast.Node, stack []ast.Node) bool {
		switch n := n.(type) {
		case *ast.KeyValueExpr:
			if lastName(n.Key) == "Failure" { // see task.Task
				messages = append(messages, n.Value)
			}
		case *ast.CallExpr:
			if message := loggedBy(n); message != nil {
				if types.ExprString(message) != "message" || !slices.ContainsFunc(stack, takesMessage) {
					messages = append(messages, message)
				}
			} else if i, wraps := wrappers[lastName(n.Fun)]; wraps && i < len(n.Args) {
				messages = append(messages, n.Args[i])
			}
		}
		return true
	})
	return messages
}

// takesMessage reports whether n is a function with a parameter named "message".
func takesMessage(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.FuncDecl:
		return messageParameter(n.Type) >= 0
	case *ast.FuncLit:
		return messageParameter(n.Type) >= 0
	}
	return false
}

// messageParameter returns the position of the parameter named "message", or -1.
func messageParameter(signature *ast.FuncType) int {
	var names []string
	for _, field := range signature.Params.List {
		for _, name := range field.Names {
			names = append(names, name.Name)
		}
	}
	return slices.Index(names, "message")
}

// loggedBy returns the message if call is a call of a logger, and nil otherwise.
func loggedBy(call *ast.CallExpr) ast.Expr {
	method, ok := call.Fun.(*ast.SelectorExpr)
	if !ok || !strings.Contains(strings.ToLower(types.ExprString(method.X)), "log") {
		return nil
	}
	if i, logs := messagePosition[method.Sel.Name]; logs && i < len(call.Args) {
		return call.Args[i]
	}
	return nil
}

var messagePosition = map[string]int{
	"Debug": 0, "Info": 0, "Warn": 0, "Error": 0,
	"DebugContext": 1, "InfoContext": 1, "WarnContext": 1, "ErrorContext": 1,
	"Log": 2, "LogAttrs": 2,
}

// logWrappers returns the position of the parameter "message" in the functions of a package that
// log it.
func logWrappers(pkg []*ast.File) map[string]int {
	wrappers := map[string]int{}
	add := func(name string, signature *ast.FuncType, body ast.Node) {
		i := messageParameter(signature)
		if i < 0 {
			return
		}
		for n := range ast.Preorder(body) {
			if call, ok := n.(*ast.CallExpr); ok && lastName(loggedBy(call)) == "message" {
				wrappers[name] = i
			}
		}
	}
	for _, file := range pkg {
		for n := range ast.Preorder(file) {
			switch n := n.(type) {
			case *ast.FuncDecl:
				add(n.Name.Name, n.Type, n)
			case *ast.AssignStmt:
				if literal, ok := n.Rhs[0].(*ast.FuncLit); ok {
					add(lastName(n.Lhs[0]), literal.Type, literal)
				}
			}
		}
	}
	return wrappers
}

// lastName returns c for the expressions c, a.b.c and a.c().
func lastName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	case *ast.CallExpr:
		return lastName(e.Fun)
	}
	return ""
}

func isConstant(e ast.Expr, pkg string, constants map[string]bool) bool {
	switch e := e.(type) {
	case *ast.BasicLit:
		return true
	case *ast.BinaryExpr:
		return isConstant(e.X, pkg, constants) && isConstant(e.Y, pkg, constants)
	case *ast.Ident:
		return constants[pkg+"."+e.Name]
	case *ast.SelectorExpr:
		return e.Sel.Name == "Failure" || constants[lastName(e.X)+"."+e.Sel.Name] // messagesOf finds each Failure.
	case *ast.CallExpr:
		varies := func(arg ast.Expr) bool { return !isConstant(arg, pkg, constants) }
		return types.ExprString(e.Fun) == "cmp.Or" && !slices.ContainsFunc(e.Args, varies)
	}
	return false
}
