package arch_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"regexp"
	"testing"
)

func TestClients_sendRequestsOnlyThroughSkepclient(t *testing.T) {
	// These are the means to send a request, the raw connections of Docker's client, and the paths of skep's routes.
	byHand := regexp.MustCompile(`^http\.(NewRequest.*|(Default)?(Client|Transport)|Get|Head|Post.*|ReadResponse)$` +
		`|\.(Dialer|DialHijack|RoundTrip)$|^"/skep/`)
	files := token.NewFileSet()
	for _, p := range packages(t, "./internal/cli/...", "./internal/deploy/...", "./internal/ui/...", "./internal/takeover/...") {
		for _, name := range p.GoFiles {
			file, err := parser.ParseFile(files, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			for node := range ast.Preorder(file) {
				var text string
				switch n := node.(type) {
				case *ast.SelectorExpr:
					text = types.ExprString(n)
				case *ast.BasicLit:
					text = n.Value
				}
				if byHand.MatchString(text) {
					t.Errorf("%s uses %s: add a method to internal/skepclient", files.Position(node.Pos()), text)
				}
			}
		}
	}
}
