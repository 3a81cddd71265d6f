// Typecheck checks that packages and their dependencies would compile for another platform. It generates no
// code, so it takes seconds where a first cross build takes minutes:
//
//	go run ./test/typecheck windows/amd64 ./internal/cli
package main

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/tools/go/packages"
)

func main() {
	if len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, "usage: typecheck OS/ARCH PACKAGE...")
		os.Exit(2)
	}
	if err := check(os.Args[1], os.Args[2:]); err != nil {
		fmt.Fprintf(os.Stderr, "typecheck for %s:\n%v\n", os.Args[1], err)
		os.Exit(1)
	}
}

// check returns all errors that the packages and their dependencies have on a platform.
func check(platform string, patterns []string) error {
	system, architecture, _ := strings.Cut(platform, "/")
	config := &packages.Config{
		// With these modes, dependencies are checked from their source, and nothing is compiled.
		Mode: packages.NeedName | packages.NeedImports | packages.NeedDeps | packages.NeedTypes | packages.NeedSyntax,
		Env:  append(os.Environ(), "GOOS="+system, "GOARCH="+architecture, "CGO_ENABLED=0"),
	}
	roots, err := packages.Load(config, patterns...)
	if err != nil {
		return err
	}
	if len(roots) == 0 {
		return errors.New("no package matches")
	}
	var all []error
	for p := range packages.Postorder(roots) {
		for _, err := range p.Errors {
			all = append(all, err)
		}
	}
	return errors.Join(all...)
}
