// Stepcheck enforces one rule: a cmp.Or of errors has no calls in its arguments.
//
// Go evaluates all arguments before it calls cmp.Or. So cmp.Or(check(), write()) reads like a guard, but writes
// even if the check has failed. A cmp.Or of error variables is allowed, and so is any cmp.Or of other types.
//
// It checks the lines that were added or changed since a commit, whether they are committed or not. Run it in the
// root of the repository, as scripts/lint.sh does:
//
//	go run ./test/stepcheck COMMIT [PATH...]
package main

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

const advice = "cmp.Or makes all its calls, even after one has failed: give each call its own statement and if; " +
	"if one must run after a failure, say so in a comment"

func main() {
	if len(os.Args) < 2 {
		fmt.Fprintln(os.Stderr, "usage: stepcheck COMMIT [PATH...]")
		os.Exit(2)
	}
	chains, err := findChains(os.Args[1], os.Args[2:])
	if err != nil {
		fmt.Fprintln(os.Stderr, "stepcheck:", err)
		os.Exit(2)
	}
	for _, position := range chains {
		fmt.Printf("%s: %s\n", position, advice)
	}
	if len(chains) > 0 {
		os.Exit(1)
	}
}

// findChains returns the positions of the violations in lines that are newer than the commit base.
// If paths is not empty, it returns only those in these files and directories.
func findChains(base string, paths []string) ([]token.Position, error) {
	added, err := addedLines(base)
	if err != nil {
		return nil, err
	}

	// Types are expensive, so the syntax selects the packages that need them.
	fset := token.NewFileSet()
	files := map[string]*ast.File{}
	candidates := map[string][]*ast.CallExpr{}
	for name, lines := range added {
		if !isSelected(name, paths) {
			continue
		}
		file, err := parser.ParseFile(fset, name, nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		for _, call := range orsWithCalls(file) {
			if lines.overlap(fset.Position(call.Pos()).Line, fset.Position(call.End()).Line) {
				files[name] = file
				candidates[name] = append(candidates[name], call)
			}
		}
	}

	info, err := typeCheck(fset, files)
	if err != nil {
		return nil, err
	}
	var chains []token.Position
	for _, name := range slices.Sorted(maps.Keys(candidates)) {
		for _, call := range candidates[name] {
			if isOrOfErrors(info, call) {
				chains = append(chains, fset.Position(call.Pos()))
			}
		}
	}
	return chains, nil
}

// isSelected reports whether the file is one of paths, or lies below one. No paths select all files.
func isSelected(file string, paths []string) bool {
	if len(paths) == 0 {
		return true
	}
	return slices.ContainsFunc(paths, func(path string) bool {
		path = filepath.Clean(path)
		return path == "." || path == file || strings.HasPrefix(file, path+"/")
	})
}

// orsWithCalls returns the calls of functions named Or that have another call in their arguments.
func orsWithCalls(file *ast.File) []*ast.CallExpr {
	var found []*ast.CallExpr
	for node := range ast.Preorder(file) {
		call, ok := node.(*ast.CallExpr)
		if !ok {
			continue
		}
		name := calleeName(call)
		if name != nil && name.Name == "Or" && slices.ContainsFunc(call.Args, containsCall) {
			found = append(found, call)
		}
	}
	return found
}

// calleeName returns the F of x.F() or x.F[T](), and nil for other calls.
func calleeName(call *ast.CallExpr) *ast.Ident {
	callee := call.Fun
	if instance, ok := callee.(*ast.IndexExpr); ok {
		callee = instance.X
	}
	if selector, ok := callee.(*ast.SelectorExpr); ok {
		return selector.Sel
	}
	return nil
}

func containsCall(expr ast.Expr) bool {
	for node := range ast.Preorder(expr) {
		if _, ok := node.(*ast.CallExpr); ok {
			return true
		}
	}
	return false
}

// output runs a program in dir, and returns its standard output.
func output(dir, program string, args ...string) ([]byte, error) {
	var stderr bytes.Buffer
	cmd := exec.Command(program, args...)
	cmd.Dir = dir
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("run %s: %w\n%s", program, err, bytes.TrimSpace(stderr.Bytes()))
	}
	return out, nil
}
