package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// header begins each source file of the tests.
const header = `package p

import "cmp"

`

const declarations = `package p

type failure struct{}

func (*failure) Error() string { return "" }

type set struct{}

func (set) Or(...error) error { return nil }

var err, other error

func step() error { return nil }
func typedStep() *failure { return nil }
func name() string { return "" }
`

const chain = "var _ = cmp.Or(step(), step())\n"

func TestFindChains_reportsOnlyCallsInAnOrOfErrors(t *testing.T) {
	cases := []struct {
		expr     string
		reported bool
	}{
		{`cmp.Or(step(), step())`, true},
		{`cmp.Or(err, step())`, true},
		{`cmp.Or(step(), err)`, true},
		{`cmp.Or(err, (step()))`, true},
		{`cmp.Or(err, func() error { return nil }())`, true},
		{`cmp.Or[error](nil, step())`, true},
		{`cmp.Or(typedStep(), typedStep())`, true},
		{`cmp.Or(err, other)`, false},
		{`cmp.Or(name(), "default")`, false},
		{`cmp.Or(name(), err.Error())`, false},
		{`cmp.Or(cmp.Compare(1, 2), cmp.Compare(name(), ""))`, false},
		{`set{}.Or(step(), step())`, false},
	}
	newRepository(t, nil)
	for i, c := range cases {
		write(t, fmt.Sprintf("case%d.go", i), header+"var _ = "+c.expr+"\nvar _ = cmp.Less[int]\n")
	}

	found := find(t)
	for i, c := range cases {
		reported := slices.Contains(found, fmt.Sprintf("case%d.go:5", i))
		if reported != c.reported {
			t.Errorf("%s: reported = %t, want %t", c.expr, reported, c.reported)
		}
	}
}

func TestFindChains_checksOnlyNewLines(t *testing.T) {
	newRepository(t, map[string]string{
		"unchanged.go": header + chain,
		"deleted.go":   header + "var _ = cmp.Or(other, step(), step(), err)\n",
		"before.go":    header + chain + "// This file is moved.\n",
		"committed.go": header + chain,
		"modified.go":  header + chain,
		"argument.go":  header + "var _ = cmp.Or(\n\terr,\n)\n",
	})
	git(t, "rm", "--quiet", "deleted.go")
	git(t, "mv", "before.go", "after.go")
	write(t, "committed.go", header+chain+"var _ = cmp.Or(err, step())\n")
	git(t, "commit", "--quiet", "--all", "--message=second")
	write(t, "modified.go", header+"var _ = cmp.Or(err, step())\n"+chain)
	write(t, "argument.go", header+"var _ = cmp.Or(\n\terr,\n\tstep(),\n)\n")
	write(t, "untracked.go", header+chain)

	expect(t, find(t), "argument.go:5", "committed.go:6", "modified.go:5", "untracked.go:5")
	expect(t, find(t, "./modified.go"), "modified.go:5")
}

func TestFindChains_checksTestsAndOtherModules(t *testing.T) {
	newRepository(t, nil)
	write(t, "export_test.go", header+chain+"var Step = step\n")
	write(t, "p_test.go", "package p_test\n\nimport (std \"cmp\"; \"example.test/p\")\n\nvar _ = std.Or(p.Step(), nil)\n")
	write(t, "nested/go.mod", "module example.test/nested\n\ngo 1.26\n")
	write(t, "nested/p.go", declarations)
	write(t, "nested/chain.go", header+chain)
	write(t, "unbuilt/chain_plan9.go", header+chain)

	expect(t, find(t), "export_test.go:5", "nested/chain.go:5", "p_test.go:5")
}

func TestFindChains_failsIfTypesAreUnknown(t *testing.T) {
	newRepository(t, nil)
	write(t, "broken.go", header+"var _ = cmp.Or(err, missing())\n")

	_, err := findChains("base", nil)
	if err == nil || !strings.Contains(err.Error(), "undefined: missing") {
		t.Errorf("got %v, want the error of the type checker", err)
	}
}

// newRepository changes to a new Git repository, whose commit with the tag base has a module with files.
func newRepository(t *testing.T, files map[string]string) {
	t.Helper()
	t.Chdir(t.TempDir())
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	write(t, "go.mod", "module example.test/p\n\ngo 1.26\n")
	write(t, "p.go", declarations)
	for name, content := range files {
		write(t, name, content)
	}
	git(t, "init", "--quiet")
	git(t, "add", ".")
	git(t, "commit", "--quiet", "--message=first")
	git(t, "tag", "base")
}

func write(t *testing.T, name, content string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(name, []byte(content), 0o644); err != nil {
		t.Fatal(err)
	}
}

func git(t *testing.T, args ...string) {
	t.Helper()
	identity := []string{"-c", "user.name=test", "-c", "user.email=test@example.test"}
	if _, err := output(".", "git", append(identity, args...)...); err != nil {
		t.Fatal(err)
	}
}

// find returns the violations since the tag base, as FILE:LINE.
func find(t *testing.T, paths ...string) []string {
	t.Helper()
	chains, err := findChains("base", paths)
	if err != nil {
		t.Fatal(err)
	}
	var found []string
	for _, position := range chains {
		found = append(found, fmt.Sprintf("%s:%d", position.Filename, position.Line))
	}
	return found
}

func expect(t *testing.T, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("reported %q, want %q", got, want)
	}
}
