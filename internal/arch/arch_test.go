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
	api    = module + "/api/..."
)

// allowed maps each package to those of this repository that it may import. Paths are
// relative to internal/, and one that ends in /... stands for all packages below it.
// A package without a row may not import any.
var allowed = map[string][]string{
	"apifilter":                 {},
	"apiversion":                {},
	"arch":                      {},
	"backoff":                   {},
	"backup":                    {"format"},
	"capability":                {},
	"certtest":                  {},
	"discovery":                 {},
	"discovery/backends":        {"discovery", "discovery/...", "kvstore/stores"},
	"discovery/file":            {"discovery", "textfile"},
	"discovery/kv":              {"backoff", "discovery", "kvstore"},
	"discovery/token":           {"discovery"},
	"discovery/nodes":           {"discovery"},
	"election":                  {"backoff", "kvstore", "wake"},
	"format":                    {},
	"hub":                       {"discovery", "format"},
	"kvstore":                   {"backoff", "wake"},
	"kvstore/...":               {"backoff", "kvstore", "wake"},
	"kvstore/stores":            {"kvstore", "kvstore/..."},
	"lab":                       {"apiversion"},
	"lab/labtest":               {"lab"},
	"leaktest":                  {},
	"longtest":                  {},
	"placement":                 {},
	"randomid":                  {},
	"rawjson":                   {},
	"rawstream":                 {},
	"textfile":                  {},
	"version":                   {},
	"tlsbatch":                  {},
	"wake":                      {},
	"audit":                     {},
	"dockerhost":                {"textfile"},
	"runoptions":                {api},
	"engine":                    {"apiversion", "backoff", "rawjson", "rawstream", "wake"},
	"enginetest":                {"apiversion", "cluster", "placement", "simengine"},
	"imagearchive":              {},
	"imagearchive/archivetest":  {},
	"swarmstate":                {api, "cluster/state", "manager/store"},
	"cluster":                   {"apiversion", "cluster/...", "engine", "placement"},
	"cluster/fanout":            {"engine", "rawjson"},
	"cluster/state":             {"apifilter", "apiversion", "cluster/fanout", "engine", "placement", "rawjson", "wake"},
	"cluster/...":               {"apifilter", "apiversion", "backoff", "cluster/...", "engine", "imagearchive", "placement", "rawjson", "version", "wake"},
	"cluster/clustertest":       {"apifilter", "apiversion", "cluster", "cluster/...", "enginetest", "placement"},
	"dockerapi":                 {"apiversion", "audit", "engine", "rawstream"},
	"dockerapi/...":             {"apifilter", "apiversion", "cluster", "cluster/...", "dockerapi", "engine", "version"},
	"dockerapi/swarm":           {api, "apifilter", "apiversion", "ca", "dockerapi", "dockerapi/swarm/convert", "manager/control/validate"},
	"dockerapi/swarm/convert":   {api, "apiversion", "dockerapi"},
	"dockerapi/swarm/swarmtest": {api, "ca", "dockerapi/swarm", "manager/control", "manager/store", "manager/store/storetest", "manager/watchapi", "rpc"},
	"dockerapi/engineproxy":     {api, "apifilter", "apiversion", "audit", "dockerapi", "dockerapi/swarm", "engine", "rawjson", "rawstream"},
	"reschedulestore":           {"cluster/reschedule"},
	"metrics":                   {},
	"leaderproxy":               {"apiversion", "rawstream"},
	"simengine":                 {"apiversion"},

	"manager/store":          {api, "manager/store/ptree"},
	"manager/store/...":      {api, "manager/store"},
	"manager/raft/raftkeys":  {},
	"manager/raft/raftlog":   {api, "format", "manager/raft/raftkeys"},
	"manager/raft/transport": {api, "backoff", "wake"},
	"manager/raft":           {api, "manager/raft/raftlog", "manager/raft/transport", "manager/store", "randomid", "rpc", "wake"},
	"ca":                     {api, "manager/raft/raftkeys", "randomid"},
	"ca/catest":              {api, "ca"},
	"dockerswarm":            {api, "ca", "manager/raft/raftkeys", "manager/store"},
	"ca/enroll":              {api, "backoff", "ca", "rpc", "wake"},
	"rpc":                    {api, "audit", "backoff", "ca", "tlsbatch"},
	"remotes":                {api},
	"tunnel":                 {"backoff"},
	"agent":                  {api, "agent/...", "backoff", "remotes", "wake"},
	"agent/executor":         {api},
	"agent/executor/docker":  {api, "agent/executor", "agent/ingress", "backoff", "capability", "engine", "rawstream", "runoptions", "wake"},
	"network":                {api, "agent/ingress", "capability", "network/...", "wake"},
	"network/driver":         {"network/wireguard"},
	"network/networkclient":  {api, "backoff", "rpc"},
	"network/firewall":       {"backoff", "network/loadbalancer"},
	"network/...":            {"backoff"},
	"takeover":               {api, "apiversion", "backoff", "dockerhost"},
	"ui":                     {"textfile", "ui/..."},
	"ui/...":                 {"apiversion", "backoff", "rawstream", "ui/...", "version", "wake"},
	"takeover/tasks":         {api, "backoff", "placement/constraint"},
	"manager/networkdb":      {api, "agent/template", "manager/store", "manager/tasks", "randomid", "rpc", "wake"},
	"agent/executor/sim":     {api, "agent/executor"},
	"agent/ingress":          {"backoff", "wake"},
	"agent/template":         {api},
	"manager/issuer":         {api, "ca", "manager/store", "randomid", "rpc"},
	"manager/control":        {api, "manager/autoscaler", "manager/control/...", "manager/schedule", "manager/startorder", "manager/store", "manager/tasks", "randomid", "runoptions"},
	"manager/control/...":    {api, "agent/template", "manager/schedule", "manager/tasks", "placement/constraint", "runoptions"},
	"placement/constraint":   {api},
	"placement/nodeset":      {api, "placement/constraint", "runoptions"},
	"manager/schedule":       {api},
	"manager/autoscaler":     {api, "manager/store", "manager/tasks"},
	"manager/startorder":     {api, "manager/store", "manager/tasks"},
	"manager/tasks":          {api, "placement/constraint", "randomid"},
	"manager/orchestrator":   {api, "manager/schedule", "manager/store", "manager/tasks", "placement/constraint", "placement/nodeset"},
	"manager/scheduler":      {api, "backoff", "manager/startorder", "manager/store", "manager/tasks", "placement", "placement/..."},
	"manager/allocator":      {api, "manager/allocator/...", "manager/reported", "manager/store", "manager/tasks", "randomid", "rpc"},
	"manager/allocator/ipam": {"manager/allocator/idset"},
	"manager/allocator/...":  {},
	"manager/logbroker":      {api, "manager/store", "manager/tasks", "manager/leaderstate", "randomid", "rpc", "wake"},
	"manager/simulation":     {},
	"manager/leaderstate":    {},
	"manager/reported":       {},
	"manager/watchapi":       {api, "manager/store"},
	"manager/roles":          {api, "backoff", "manager/store"},
	"manager/dispatcher":     {api, "backoff", "manager/reported", "manager/store", "manager/tasks", "manager/leaderstate", "randomid", "rpc", "wake"},
	"manager/keymanager":     {api, "backoff", "manager/store"},
	"manager/nodeinfo":       {api, "manager/store", "manager/tasks", "placement/nodeset"},
	"manager":                {api, "audit", "backoff", "ca", "manager/...", "randomid", "rpc", "runoptions", "tunnel", "wake"},
	"node":                   {api, "agent", "agent/executor", "audit", "backoff", "backup", "ca", "ca/enroll", "dockerswarm", "format", "manager", "manager/autoscaler", "manager/nodeinfo", "manager/raft/raftkeys", "manager/raft/raftlog", "manager/scheduler", "manager/store", "randomid", "remotes", "rpc", "runoptions", "tunnel", "wake", "tlsbatch"},

	"daemon":                   {api, "agent/executor/docker", "agent/ingress", "apiversion", "audit", "backoff", "cluster", "cluster/...", "discovery", "dockerapi", "dockerapi/...", "election", "engine", "kvstore", "kvstore/stores", "leaderproxy", "manager/autoscaler", "metrics", "network", "node", "placement", "placement/nodeset", "reschedulestore", "runoptions", "swarmstate", "version"},
	"cli":                      {"backoff", "backup", "daemon", "discovery", "discovery/...", "dockerapi/engineproxy", "dockerhost", "format", "hub", "lab", "network", "node", "placement", "runoptions", "takeover", "takeover/tasks", "textfile", "ui", "ui/...", "version"},
	module + "/api/skep/v1":    {api},
	module + "/api/...":        {},
	module + "/cmd/skep":       {"cli"},
	module + "/cmd/skep-docs":  {"cli", "version"},
	module + "/cmd/skep-bench": {api, "agent/executor", "agent/executor/sim", "lab", "node", "simengine"},
	module + "/demo/hello":     {},
	module + "/demo/engines":   {"simengine"},
	module + "/test/machine":   {"lab"},
	module + "/test/programs":  {"lab"},
	module + "/test/...":       {"simengine"},
	module + "/bench/network":  {api, "lab", "manager/networkdb", "manager/store", "network", "network/...", "rpc"},
	module + "/bench/oneapi":   {"lab", "rawstream"},
	module + "/bench/services": {"lab"},
	module + "/bench/...":      {"simengine"},
}

// foreign contains modules that must not be imported: skep replaces them, or they are
// internals of Docker Engine.
var foreign = []string{
	"github.com/moby/swarmkit", "github.com/docker/swarm", "github.com/docker/docker", "github.com/moby/moby/v2", "github.com/docker/libkv",
}

// noNames contains package names that do not describe the package's content.
var noNames = []string{"util", "utils", "common", "helper", "helpers", "misc", "shared"}

type listed struct {
	ImportPath string
	Imports    []string
}

func packages(t *testing.T) []listed {
	t.Helper()
	out, err := exec.Command("go", "list", "-json=ImportPath,Imports", module+"/...").Output()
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

// short returns a package's path relative to internal/, or its whole path if it is elsewhere.
func short(importPath string) string {
	return strings.TrimPrefix(importPath, module+"/internal/")
}

func covers(rule, name string) bool {
	if prefix, ok := strings.CutSuffix(rule, "/..."); ok {
		return strings.HasPrefix(name, prefix+"/")
	}
	return rule == name
}

// rulesFor returns the row of a package. An exact path takes precedence over one with /... .
func rulesFor(name string) ([]string, bool) {
	if rules, ok := allowed[name]; ok {
		return rules, true
	}
	for row, rules := range allowed {
		if covers(row, name) {
			return rules, true
		}
	}
	return nil, false
}

func TestImports_followTheTable(t *testing.T) {
	for _, p := range packages(t) {
		name := short(p.ImportPath)
		rules, ok := rulesFor(name)
		if !ok {
			t.Errorf("%s has no row in the table of internal/arch/arch_test.go: add one with the packages that it may import", name)
		}
		for _, imported := range p.Imports {
			if !strings.HasPrefix(imported, module+"/") {
				continue
			}
			if !slices.ContainsFunc(rules, func(rule string) bool { return covers(rule, short(imported)) }) {
				t.Errorf("%s must not import %s: declare a small interface there and let internal/daemon hand it in, or change the table of internal/arch/arch_test.go if the picture has changed", name, short(imported))
			}
		}
	}
}

func TestImports_excludeForbiddenModules(t *testing.T) {
	for _, p := range packages(t) {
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
	for _, p := range packages(t) {
		if slices.Contains(noNames, path.Base(p.ImportPath)) {
			t.Errorf("%s: name the package after its contents", p.ImportPath)
		}
	}
}

func TestPackages_haveNoInit(t *testing.T) {
	root := filepath.Join("..", "..")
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
