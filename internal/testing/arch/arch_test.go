package arch_test

import (
	"encoding/json"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"io/fs"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const (
	module = "github.com/skep/skep"
	root   = "../../.."
)

// folders maps each folder of internal/ to the other folders that it may import. CONTRIBUTING.md has the
// same as a picture. All may import lib/ and api/.
var folders = map[string][]string{
	"install":     {"skepclient", "swarm", "multiengine", "docker"},
	"cli":         {"daemon", "deploy", "ui", "install", "takeover", "lab", "skepclient", "swarm", "standalone", "multiengine", "docker"},
	"daemon":      {"swarm", "standalone", "multiengine", "docker"},
	"ui":          {"deploy", "skepclient", "swarm", "multiengine", "docker"},
	"deploy":      {"skepclient", "swarm", "multiengine", "docker"},
	"takeover":    {"skepclient", "swarm", "multiengine", "docker"},
	"skepclient":  {"swarm", "multiengine", "docker"},
	"lab":         {"docker"},
	"swarm":       {"multiengine", "docker"},
	"standalone":  {"multiengine", "docker"},
	"multiengine": {"docker"},
	"docker":      {},
	"lib":         {},
	"testing":     {"multiengine", "docker"},
}

// swarmFolders maps each folder of internal/swarm to the other folders there that it may import.
// CONTRIBUTING.md has the same as a picture.
var swarmFolders = map[string][]string{
	"api":       {"ops", "node", "manager", "agent", "network", "access", "transport", "model"},
	"ops":       {"node", "manager", "agent", "network", "access", "transport", "model"},
	"node":      {"manager", "agent", "network", "access", "transport", "model"},
	"manager":   {"access", "transport", "model"},
	"agent":     {"network", "transport", "model"},
	"network":   {"transport", "model"},
	"access":    {"model"},
	"transport": {"model"},
	"model":     {},
}

// managerLibraries contains the packages of internal/swarm/manager that all its components may import.
// The components themselves never call each other: each one watches the store.
var managerLibraries = slices.Concat(volumeLayers, []string{
	"store", "nodeset", "startorder", "drain", "reported", "leaderstate", "allocator/ipam", "allocator/idset", "volumes/loops/precheck",
})

// volumeLayers contains the libraries for local data. Each may import only those before it; see package volumes.
var volumeLayers = []string{
	"volumes/records", "volumes/decide/stackdata", "volumes/decide/datagroup", "volumes/decide/failover",
	"volumes/decide/replacement", "volumes/decide/advice", "volumes/decide/tasksite", "volumes/decide/dataspec",
}

// foreign contains modules that must not be imported: skep replaces them, or they are
// internals of Docker Engine.
var foreign = []string{
	"github.com/moby/swarmkit", "github.com/docker/swarm", "github.com/docker/docker", "github.com/moby/moby/v2", "github.com/docker/libkv",
}

// noNames contains package names that do not describe the package's content.
var noNames = []string{"util", "utils", "common", "helper", "helpers", "misc", "shared"}

type listed struct {
	ImportPath, Dir, Export string
	Imports, GoFiles        []string
}

// packages returns the result of `go list args` in the root of the repository.
func packages(t *testing.T, args ...string) []listed {
	t.Helper()
	list := exec.Command("go", append([]string{"list", "-json=ImportPath,Dir,Export,Imports,GoFiles"}, args...)...)
	list.Dir = root
	out, err := list.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	var all []listed
	for dec := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p listed
		if err := dec.Decode(&p); errors.Is(err, io.EOF) {
			return all
		} else if err != nil {
			t.Fatal(err)
		}
		all = append(all, p)
	}
}

// folderOf returns the folder of internal/ that contains a package, and the package's path in it.
func folderOf(importPath string) (folder, rest string, ok bool) {
	inside, ok := strings.CutPrefix(importPath, module+"/internal/")
	folder, rest, _ = strings.Cut(inside, "/")
	return folder, rest, ok
}

func TestImports_followThePicture(t *testing.T) {
	for _, p := range packages(t, "./internal/...") {
		from, _, _ := folderOf(p.ImportPath)
		allowed, known := folders[from]
		if !known {
			t.Errorf("%s is in none of the folders that CONTRIBUTING.md shows", p.ImportPath)
		}
		if strings.HasSuffix(p.ImportPath, "test") {
			continue // TestProduct_containsNoTestSupport covers these
		}
		for _, imported := range p.Imports {
			to, _, internal := folderOf(imported)
			if internal && to != from && to != "lib" && !slices.Contains(allowed, to) {
				t.Errorf("%s must not import %s: declare an interface, and wire it in internal/daemon", p.ImportPath, imported)
			}
		}
	}
}

func TestImports_inSwarmFollowThePicture(t *testing.T) {
	const swarm = module + "/internal/swarm/"
	for _, p := range packages(t, "./internal/swarm/...") {
		from, _, _ := strings.Cut(strings.TrimPrefix(p.ImportPath, swarm), "/")
		allowed, known := swarmFolders[from]
		if !known {
			t.Errorf("%s is in none of the folders that CONTRIBUTING.md shows", p.ImportPath)
		}
		for _, imported := range p.Imports {
			name, inSwarm := strings.CutPrefix(imported, swarm)
			to, _, _ := strings.Cut(name, "/")
			if inSwarm && to != from && !slices.Contains(allowed, to) {
				t.Errorf("%s must not import %s: declare an interface, or move what both need further down", p.ImportPath, imported)
			}
		}
	}
}

func TestImports_ofVolumesFollowTheirLayers(t *testing.T) {
	const manager = module + "/internal/swarm/manager/"
	for _, p := range packages(t, "./internal/swarm/manager/volumes/records", "./internal/swarm/manager/volumes/decide/...") {
		layer := slices.Index(volumeLayers, strings.TrimPrefix(p.ImportPath, manager))
		if layer < 0 {
			t.Errorf("%s is in none of the layers that package volumes shows", p.ImportPath)
		}
		for _, imported := range p.Imports {
			if slices.Index(volumeLayers, strings.TrimPrefix(imported, manager)) > layer {
				t.Errorf("%s must not import %s, which belongs to a later layer", p.ImportPath, imported)
			}
		}
	}
}

func TestImports_keepTheComponentsOfAManagerApart(t *testing.T) {
	const manager = module + "/internal/swarm/manager/"
	for _, p := range packages(t, "./internal/swarm/manager/...") {
		for _, imported := range p.Imports {
			name, inManager := strings.CutPrefix(imported, manager)
			ownPart := strings.HasPrefix(imported, p.ImportPath+"/")
			if inManager && !ownPart && !slices.Contains(managerLibraries, name) {
				t.Errorf("%s must not import %s: use the store", p.ImportPath, imported)
			}
		}
	}
}

func TestProduct_containsNoTestSupport(t *testing.T) {
	for _, p := range packages(t, "-deps", "./cmd/skep") {
		folder, _, internal := folderOf(p.ImportPath)
		if internal && (folder == "testing" || strings.HasSuffix(p.ImportPath, "test")) {
			t.Errorf("skep imports %s, which is for tests", p.ImportPath)
		}
	}
}

func TestImports_protocolAndPlacementStandAlone(t *testing.T) {
	for _, p := range packages(t, "./internal/multiengine/placement", "./api/...") {
		for _, imported := range p.Imports {
			if folder, _, internal := folderOf(imported); internal && folder != "lib" {
				t.Errorf("%s must not import %s", p.ImportPath, imported)
			}
		}
	}
}

func TestImports_excludeForbiddenModules(t *testing.T) {
	for _, p := range packages(t, "./...") {
		for _, imported := range p.Imports {
			for _, f := range foreign {
				if imported == f || strings.HasPrefix(imported, f+"/") {
					t.Errorf("%s imports %s, which must not be a dependency of skep", p.ImportPath, imported)
				}
			}
		}
	}
}

func TestPackages_haveSpecificNames(t *testing.T) {
	for _, p := range packages(t, "./...") {
		if slices.Contains(noNames, path.Base(p.ImportPath)) {
			t.Errorf("%s: name the package after its contents", p.ImportPath)
		}
	}
}

func TestPackages_haveNoInit(t *testing.T) {
	err := filepath.WalkDir(root, func(file string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && strings.HasPrefix(d.Name(), ".") && file != root:
			return fs.SkipDir
		case !strings.HasSuffix(file, ".go") || strings.HasSuffix(file, "_test.go") || strings.HasSuffix(file, ".pb.go"):
			return nil
		}
		parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for _, decl := range parsed.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok && f.Recv == nil && f.Name.Name == "init" {
				t.Errorf("%s has an init function: use a constructor", file)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
