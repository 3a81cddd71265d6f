package arch_test

import (
	"go/ast"
	"go/token"
	"path/filepath"
	"regexp"
	"testing"
)

// impure matches the uses of other packages that read a clock, draw random values, or do I/O.
var impure = regexp.MustCompile(`^(time\.(Now|Since|Until|Sleep|After|NewTimer)|timestamppb\.Now|tasks\.(New|SetID)` +
	`|(rand|randomid|os|net|context|store|slog|sync)\.\w+)$`)

func TestReconciler_isPure(t *testing.T) {
	fset := token.NewFileSet()
	for _, p := range packages(t, "./internal/swarm/manager/orchestrator/reconciler", "./internal/swarm/model/extension") {
		for _, name := range p.GoFiles {
			for n := range ast.Preorder(parse(t, fset, filepath.Join(p.Dir, name), nil)) {
				selector, ok := n.(*ast.SelectorExpr)
				if !ok {
					continue
				}
				if pkg, ok := selector.X.(*ast.Ident); ok && impure.MatchString(pkg.Name+"."+selector.Sel.Name) {
					t.Errorf("%s: %s.%s is not pure; pass its result in", fset.Position(n.Pos()), pkg.Name, selector.Sel.Name)
				}
			}
		}
	}
}
