package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

var errorInterface = types.Universe.Lookup("error").Type().Underlying().(*types.Interface)

// isOrOfErrors reports whether call is a cmp.Or that returns an error.
// It returns false for calls in files that are not built on this system, since info lacks them.
func isOrOfErrors(info *types.Info, call *ast.CallExpr) bool {
	callee, ok := info.Uses[calleeName(call)].(*types.Func)
	if !ok || callee.FullName() != "cmp.Or" {
		return false
	}
	return types.Implements(info.TypeOf(call), errorInterface)
}

// listedPackage is the output of go list for one package. With its tests, a package is listed once more, as
// "PATH [PATH.test]".
type listedPackage struct {
	ImportPath string
	Dir        string
	GoFiles    []string
	CgoFiles   []string
	Export     string            // the file with the compiled package
	ImportMap  map[string]string // from paths in the source to ImportPath, where they differ
}

// typeCheck returns the types in files, whose keys are relative file names. It reads imported packages in their
// compiled form, so it is quick after staticcheck, which leaves them in the build cache.
func typeCheck(fset *token.FileSet, files map[string]*ast.File) (*types.Info, error) {
	pending := map[string]*ast.File{}
	dirsByModule := map[string][]string{}
	for name, file := range files {
		path, err := filepath.Abs(name)
		if err != nil {
			return nil, err
		}
		pending[path] = file
		module := moduleOf(name)
		dirsByModule[module] = append(dirsByModule[module], filepath.Dir(path))
	}

	info := &types.Info{
		Types: map[ast.Expr]types.TypeAndValue{},
		Uses:  map[*ast.Ident]types.Object{},
	}
	for module, dirs := range dirsByModule {
		packages, err := listPackages(module, dirs)
		if err != nil {
			return nil, err
		}
		for _, id := range slices.Sorted(maps.Keys(packages)) {
			syntax, err := takeSyntax(fset, packages[id], pending)
			if err != nil {
				return nil, err
			}
			if len(syntax) == 0 {
				continue
			}
			config := types.Config{Importer: importerFor(fset, packages[id], packages), FakeImportC: true}
			path, _, _ := strings.Cut(id, " ")
			if _, err := config.Check(path, fset, syntax, info); err != nil {
				return nil, err
			}
		}
	}
	return info, nil
}

// moduleOf returns the nearest directory above a file that has a go.mod. Both names are relative.
func moduleOf(file string) string {
	for dir := filepath.Dir(file); dir != "."; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir
		}
	}
	return "."
}

// listPackages compiles the packages in dirs, their tests and their dependencies, and returns them by ImportPath.
func listPackages(module string, dirs []string) (map[string]listedPackage, error) {
	// -e tolerates directories in which no file is built on this system.
	args := []string{"list", "-e", "-export", "-deps", "-test", "-json=ImportPath,Dir,GoFiles,CgoFiles,Export,ImportMap"}
	out, err := output(module, "go", append(args, dirs...)...)
	if err != nil {
		return nil, err
	}
	packages := map[string]listedPackage{}
	decoder := json.NewDecoder(bytes.NewReader(out))
	for decoder.More() {
		var p listedPackage
		if err := decoder.Decode(&p); err != nil {
			return nil, fmt.Errorf("read the output of go list: %w", err)
		}
		packages[p.ImportPath] = p
	}
	return packages, nil
}

// takeSyntax returns all files of p, and removes them from pending. It returns nil if none of them is pending.
func takeSyntax(fset *token.FileSet, p listedPackage, pending map[string]*ast.File) ([]*ast.File, error) {
	var paths []string
	for _, name := range slices.Concat(p.GoFiles, p.CgoFiles) {
		paths = append(paths, filepath.Join(p.Dir, name))
	}
	if !slices.ContainsFunc(paths, func(path string) bool { return pending[path] != nil }) {
		return nil, nil
	}
	var syntax []*ast.File
	for _, path := range paths {
		if file, ok := pending[path]; ok {
			syntax = append(syntax, file)
			delete(pending, path)
			continue
		}
		file, err := parser.ParseFile(fset, path, nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		syntax = append(syntax, file)
	}
	return syntax, nil
}

// importerFor returns an importer of the compiled packages that p depends on.
func importerFor(fset *token.FileSet, p listedPackage, packages map[string]listedPackage) types.Importer {
	return importer.ForCompiler(fset, "gc", func(path string) (io.ReadCloser, error) {
		imported := packages[cmp.Or(p.ImportMap[path], path)]
		if imported.Export == "" {
			return nil, fmt.Errorf("it does not compile; run go vet %s", path)
		}
		return os.Open(imported.Export)
	})
}
