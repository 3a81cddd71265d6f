package arch_test

import (
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// statusText matches the fields and methods with the text of a status, as package.Type.Name.
var statusText = regexp.MustCompile(`^(swarmv1|swarm)\.(Task|Update|Node)Status\.(Get)?(Message|Err)$` +
	`|^model\.(Task|Update|Node)\.(Message|Error)$|^model\.Service\.Problem$|^extension\.Wait\.Text$`)

// textMatchers matches the functions that search or compare text.
var textMatchers = regexp.MustCompile(`^(strings\.(Contains|Has|Cut|Index|EqualFold|Split|Fields)|regexp\.|fmt\.Sscan)`)

// textWriters are the functions of extension that may get the text of a status. They only add to it.
var textWriters = []string{"extension.JoinNotices", "extension.MigrationMessage"}

// classifying matches the ways in which a client could classify a task by itself.
var classifying = regexp.MustCompile(`swarmv1\.TaskStatus\b|extension\.Classified\b`)

func TestClients_takeCausesAsTheyArrive(t *testing.T) {
	for _, p := range packages(t, "./internal/cli/...", "./internal/deploy/...", "./internal/ui/...", "./internal/takeover/...") {
		for _, name := range p.GoFiles {
			source, err := os.ReadFile(filepath.Join(p.Dir, name))
			if err != nil {
				t.Fatal(err)
			}
			if use := classifying.Find(source); use != nil {
				t.Errorf("%s/%s uses %s: read the Cause of a task from skepclient", p.ImportPath, name, use)
			}
		}
	}
}

func TestStatusText_isComparedOnlyInExtension(t *testing.T) {
	all := packages(t, "-deps", "-export", "./cmd/skep")
	fset := token.NewFileSet()
	imports := exportImporter(fset, all)
	for _, p := range all {
		folder, rest, internal := folderOf(p.ImportPath)
		if !internal || !slices.Contains([]string{"swarm", "daemon", "takeover", "ui", "cli", "deploy", "skepclient"}, folder) {
			continue // the others never see a status
		}
		if rest == "model/extension" || rest == "manager/store" { // the store only shares equal strings
			continue
		}
		var files []*ast.File
		for _, name := range p.GoFiles {
			files = append(files, parse(t, fset, filepath.Join(p.Dir, name), nil))
		}
		for _, at := range comparisons(t, fset, imports, files) {
			t.Errorf("%s: the text of a status is compared; get a typed value from internal/swarm/model/extension", at)
		}
	}
}

func TestStatusText_findsEachKindOfComparison(t *testing.T) {
	const source = `package p
import ("strings"; swarmv1 "` + module + `/api/swarm/v1"; "` + module + `/internal/swarm/model/extension")
func f(s *swarmv1.TaskStatus, seen map[string]bool) {
	_ = s.GetMessage() == "started" // found
	_ = strings.HasPrefix(s.Err, "no") // found
	text := s.GetErr()
	switch text { // found
	}
	_ = seen[text] // found
	g(strings.ToLower(text))
	_ = extension.DataNotices(text) // found
	_ = extension.JoinNotices(text)
	_ = text != ""
	_ = "error: " + text
}
func g(text string) bool { return strings.Contains(text, "no") } // found
`
	fset := token.NewFileSet()
	imports := exportImporter(fset, packages(t, "-deps", "-export", "./internal/swarm/model/extension"))
	found := comparisons(t, fset, imports, []*ast.File{parse(t, fset, "p.go", source)})
	for i, line := range strings.Split(source, "\n") {
		got := slices.ContainsFunc(found, func(at token.Position) bool { return at.Line == i+1 })
		if want := strings.HasSuffix(line, "// found"); got != want {
			t.Errorf("%q: found is %t, want %t", line, got, want)
		}
	}
}

func parse(t *testing.T, fset *token.FileSet, name string, source any) *ast.File {
	t.Helper()
	file, err := parser.ParseFile(fset, name, source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	return file
}

func exportImporter(fset *token.FileSet, all []listed) types.Importer {
	exports := map[string]string{}
	for _, p := range all {
		exports[p.ImportPath] = p.Export
	}
	return importer.ForCompiler(fset, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
}

// comparisons returns the places where a package decides by the text of a status. It follows the text
// through variables, and through the parameters of the package's functions.
func comparisons(t *testing.T, fset *token.FileSet, imports types.Importer, files []*ast.File) (found []token.Position) {
	t.Helper()
	flow := textFlow{holders: map[types.Object]bool{}, info: &types.Info{
		Defs: map[*ast.Ident]types.Object{}, Uses: map[*ast.Ident]types.Object{},
		Selections: map[*ast.SelectorExpr]*types.Selection{},
	}}
	if _, err := (&types.Config{Importer: imports}).Check("p", fset, files, flow.info); err != nil {
		t.Fatal(err)
	}
	for known := -1; known != len(flow.holders); {
		known, found = len(flow.holders), nil
		for _, file := range files {
			for n := range ast.Preorder(file) {
				flow.follow(n)
				if flow.compares(n) {
					found = append(found, fset.Position(n.Pos()))
				}
			}
		}
	}
	return found
}

type textFlow struct {
	info    *types.Info
	holders map[types.Object]bool // variables and parameters that may hold the text of a status
}

func (f textFlow) isText(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.Ident:
		return f.holders[f.info.ObjectOf(e)]
	case *ast.CallExpr:
		passesOn := slices.Contains([]string{"strings.ToLower", "strings.TrimSpace", "cmp.Or"}, f.callee(e))
		return f.isText(e.Fun) || (passesOn && slices.ContainsFunc(e.Args, f.isText))
	case *ast.SelectorExpr:
		if s := f.info.Selections[e]; s != nil {
			owner := strings.TrimPrefix(types.TypeString(s.Recv(), (*types.Package).Name), "*")
			return statusText.MatchString(owner + "." + e.Sel.Name)
		}
	}
	return false
}

func (f textFlow) function(call *ast.CallExpr) *types.Func {
	name, _ := call.Fun.(*ast.Ident)
	if selector, ok := call.Fun.(*ast.SelectorExpr); ok {
		name = selector.Sel
	}
	function, _ := f.info.Uses[name].(*types.Func)
	return function
}

// callee returns package.Name of the called function or method, or "".
func (f textFlow) callee(call *ast.CallExpr) string {
	function := f.function(call)
	if function == nil || function.Pkg() == nil {
		return ""
	}
	return function.Pkg().Name() + "." + function.Name()
}

func (f textFlow) follow(n ast.Node) {
	switch n := n.(type) {
	case *ast.AssignStmt:
		for i, value := range n.Rhs {
			if name, ok := n.Lhs[i].(*ast.Ident); ok && name.Name != "_" && f.isText(value) {
				f.holders[f.info.ObjectOf(name)] = true
			}
		}
	case *ast.CallExpr:
		function := f.function(n)
		for i, arg := range n.Args {
			if function != nil && i < function.Signature().Params().Len() && f.isText(arg) {
				f.holders[function.Signature().Params().At(i)] = true
			}
		}
	}
}

func (f textFlow) compares(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.BinaryExpr:
		literal, ok := n.Y.(*ast.BasicLit)
		withEmpty := ok && literal.Value == `""`
		return (n.Op == token.EQL || n.Op == token.NEQ) && !withEmpty && (f.isText(n.X) || f.isText(n.Y))
	case *ast.SwitchStmt:
		return f.isText(n.Tag)
	case *ast.IndexExpr:
		return f.isText(n.Index)
	case *ast.CallExpr:
		callee := f.callee(n)
		parses := strings.HasPrefix(callee, "extension.") && !slices.Contains(textWriters, callee)
		return (parses || textMatchers.MatchString(callee)) && slices.ContainsFunc(n.Args, f.isText)
	}
	return false
}

// Index entries are read by extension, and are otherwise only stored, copied or selected by their key.
func TestIndexEntries_areReadOnlyByExtension(t *testing.T) {
	allowed := []string{"model/extension", "manager/store", "manager/watchapi", "api/swarmapi/convert"}
	for _, p := range packages(t, "./internal/...") {
		if _, rest, _ := folderOf(p.ImportPath); slices.Contains(allowed, rest) {
			continue
		}
		for _, name := range p.GoFiles {
			source, err := os.ReadFile(filepath.Join(p.Dir, name))
			if err != nil {
				t.Fatal(err)
			}
			if strings.Contains(string(source), "GetIndices()") || strings.Contains(string(source), "swarmv1.IndexEntry") {
				t.Errorf("%s/%s uses index entries: add a field to extension.TaskNotes", p.ImportPath, name)
			}
		}
	}
}
