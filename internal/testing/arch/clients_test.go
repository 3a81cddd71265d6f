package arch_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"regexp"
	"strings"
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

// A program that only calls the API must not contain a node. Wire types belong in internal/swarm/model.
func TestSkepclient_importsNoPartOfANode(t *testing.T) {
	// Package receiver has the types of skep notify, and imports nothing of the swarm.
	allowed := regexp.MustCompile(`^((model|access)(/.*)?|ops/notify/receiver)$`)
	for _, p := range packages(t, "-deps", "./internal/skepclient") {
		folder, rest, _ := folderOf(p.ImportPath)
		isServer := folder == "swarm" && !allowed.MatchString(rest)
		isRaft := strings.HasPrefix(p.ImportPath, "go.etcd.io/")
		if isServer || isRaft {
			t.Errorf("skepclient imports %s, directly or not: move the types that it needs to internal/swarm/model", p.ImportPath)
		}
	}
}
