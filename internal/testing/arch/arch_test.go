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
	"cli":         {"daemon", "deploy", "ui", "takeover", "lab", "swarm", "standalone", "multiengine", "docker"},
	"daemon":      {"swarm", "standalone", "multiengine", "docker"},
	"ui":          {"deploy", "swarm", "multiengine", "docker"},
	"deploy":      {"swarm", "multiengine", "docker"},
	"takeover":    {"swarm", "multiengine", "docker"},
	"lab":         {"docker"},
	"swarm":       {"multiengine", "docker"},
	"standalone":  {"multiengine", "docker"},
	"multiengine": {"docker"},
	"docker":      {},
	"lib":         {},
	"testing":     {"multiengine", "docker"},
}

// inSwarm maps the packages of internal/swarm to those that they may import there, besides extension, finding,
// localvolume, logcursor and skeplabel. A path that ends in /... stands for all packages below it, and a package without
// a row may import none. Above all, the table keeps the components of a manager from calling each other.
var inSwarm = map[string][]string{
	"agent":                    {"agent/...", "rpc/remotes"},
	"agent/executor/docker":    {"agent/executor", "agent/executor/docker/...", "agent/ingress"},
	"agent/executor/sim":       {"agent/executor"},
	"ca":                       {"manager/raft/raftkeys"},
	"ca/catest":                {"ca"},
	"ca/enroll":                {"ca", "rpc"},
	"doctor":                   {"access", "manager", "manager/store", "manager/tasks", "node", "pathprobe", "users"},
	"engineinfo":               {"runoptions"},
	"engineproxy":              {"access", "node", "serviceimage", "swarmapi", "userapi", "volumecopy"},
	"localvolume":              {"agent/template"},
	"manager":                  {"ca", "manager/...", "rpc", "runoptions", "rpc/tunnel"},
	"manager/allocator":        {"manager/allocator/...", "manager/reported", "manager/store", "manager/tasks", "rpc"},
	"manager/allocator/...":    {},
	"manager/allocator/ipam":   {"manager/allocator/idset"},
	"manager/autoscaler":       {"manager/store", "manager/tasks"},
	"manager/control":          {"manager/allocator/ipam", "manager/control/...", "manager/startorder", "manager/store", "manager/tasks", "manager/volumes", "runoptions"},
	"manager/control/...":      {"agent/template", "manager/tasks", "placement/constraint"},
	"manager/dispatcher":       {"manager/reported", "manager/store", "manager/tasks", "manager/leaderstate", "rpc"},
	"manager/issuer":           {"ca", "manager/store", "rpc"},
	"manager/keymanager":       {"manager/store"},
	"manager/logbroker":        {"manager/store", "manager/tasks", "manager/leaderstate", "rpc"},
	"manager/networkdb":        {"agent/template", "manager/store", "manager/tasks", "rpc"},
	"manager/nodeinfo":         {"manager/store", "manager/tasks", "placement/nodeset"},
	"manager/orchestrator":     {"manager/orchestrator/...", "manager/startorder", "manager/store", "manager/tasks", "manager/volumes", "placement/..."},
	"manager/orchestrator/...": {"manager/tasks", "placement/constraint"},
	"manager/raft":             {"manager/raft/raftlog", "manager/raft/transport", "manager/store", "rpc"},
	"manager/raft/raftlog":     {"manager/raft/raftkeys"},
	"manager/readapi":          {"access", "manager/store", "manager/tasks", "rpc", "scope"},
	"manager/roles":            {"manager/store"},
	"manager/scheduler":        {"manager/startorder", "manager/store", "manager/tasks", "manager/volumes", "placement/..."},
	"manager/startorder":       {"manager/store", "manager/tasks"},
	"manager/store":            {"manager/store/ptree"},
	"manager/store/...":        {"manager/store"},
	"manager/tasks":            {"placement/constraint"},
	"manager/volumeapi":        {"manager/store", "manager/tasks", "manager/volumes", "placement/...", "volumestatus"},
	"manager/volumecontroller": {"manager/store", "manager/tasks", "manager/volumes"},
	"manager/volumes":          {"manager/store", "manager/tasks", "placement/..."},
	"manager/watchapi":         {"manager/store"},
	"network":                  {"agent/ingress", "network/...", "pathprobe"},
	"network/driver":           {"network/wireguard"},
	"network/firewall":         {"network/loadbalancer"},
	"network/loadbalancer":     {"network/nftrules"},
	"network/wireguard":        {"network/nftrules"},
	"network/networkclient":    {"rpc"},
	"node":                     {"agent", "agent/executor", "ca", "ca/enroll", "manager", "manager/...", "node/...", "rpc", "rpc/...", "runoptions"},
	"node/dockerstate":         {"ca", "manager/raft/raftkeys", "manager/store"},
	"placement/nodeset":        {"placement/constraint", "runoptions"},
	"readsocket":               {"access", "node", "swarmapi"},
	"rpc":                      {"ca", "rpc/tlsbatch"},
	"scope":                    {"access", "volumestatus"},
	"serviceimage":             {"manager/tasks"},
	"skeplabel":                {"runoptions"},
	"swarmapi":                 {"access", "node", "ca", "scope", "swarmapi/convert", "manager/control/validate", "placement/constraint", "serviceimage", "users", "volumestatus"},
	"swarmapi/swarmtest":       {"node", "ca", "swarmapi", "manager/control", "manager/store", "manager/store/storetest", "manager/volumeapi", "manager/watchapi", "rpc"},
	"swarmengine":              {"engineproxy", "manager/autoscaler", "manager/scheduler", "node", "placement/nodeset", "runoptions", "scope", "swarmstate", "userapi", "volumecopy"},
	"swarmstate":               {"manager/store", "manager/tasks", "manager/volumes", "runoptions"},
	"userapi":                  {"access", "scope", "serviceimage", "swarmapi", "volumestatus"},
	"users":                    {"access"},
	"users/authn":              {"access", "node", "users"},
	"volumecopy":               {"volumecopy/archive"},

	"agent/executor/docker/taskfiles": {"agent/executor"},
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

func TestImports_inSwarmFollowTheTable(t *testing.T) {
	for _, p := range packages(t, "./internal/swarm/...") {
		_, from, _ := folderOf(p.ImportPath)
		allowed := append(rowOf(from), "extension", "finding", "localvolume", "logcursor", "servicename", "skeplabel")
		for _, imported := range p.Imports {
			folder, to, _ := folderOf(imported)
			if folder == "swarm" && !slices.ContainsFunc(allowed, func(rule string) bool { return covers(rule, to) }) {
				t.Errorf("swarm/%s must not import swarm/%s: use the store or an interface, or change inSwarm", from, to)
			}
		}
	}
}

// rowOf returns a package's row of inSwarm. An exact path takes precedence over one with /... .
func rowOf(name string) []string {
	for row := name; row != "."; row = path.Dir(row) {
		key := row
		if row != name {
			key += "/..."
		}
		if rules, ok := inSwarm[key]; ok {
			return slices.Clone(rules)
		}
	}
	return nil
}

func covers(rule, name string) bool {
	if prefix, ok := strings.CutSuffix(rule, "/..."); ok {
		return strings.HasPrefix(name, prefix+"/")
	}
	return rule == name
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
