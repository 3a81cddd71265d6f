package arch_test

import (
	"context"
	"flag"
	"go/ast"
	"go/parser"
	"go/token"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/skep/skep/internal/cli"
	"github.com/skep/skep/internal/daemon"
	"github.com/skep/skep/internal/daemon/metrics"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/standalone/hub"
	"github.com/skep/skep/internal/swarm/api/drainapi"
	"github.com/skep/skep/internal/swarm/api/historyapi"
	"github.com/skep/skep/internal/swarm/api/logapi"
	"github.com/skep/skep/internal/swarm/api/swarmapi"
	"github.com/skep/skep/internal/swarm/api/volumefiles"
	"github.com/skep/skep/internal/swarm/manager"
	"github.com/skep/skep/internal/swarm/model/snapshot"
)

var update = flag.Bool("update", false, "add what is new to the lists in testdata; nothing is removed from them")

// TestFeatures_areNotRemoved compares the program with testdata/features.txt: commands, flags, API
// routes, metrics, labels and other names that users, scripts and nodes of other versions use.
func TestFeatures_areNotRemoved(t *testing.T) {
	root := cli.Command()
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	features := slices.Concat(commands(root), routes(), hubRoutes(t), metricNames(t), names(t))
	compare(t, "testdata/features.txt", features)
}

// compare fails the test if current differs from the lines of file. With -update, it adds the missing
// lines to the file, but never removes any.
func compare(t *testing.T, file string, current []string) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	recorded := strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' })
	all := slices.Clone(recorded)
	for _, line := range current {
		if !slices.Contains(all, line) {
			all = append(all, line)
			if !*update {
				t.Errorf("new: %s\nRun make docs to add it to %s.", line, file)
			}
		}
	}
	for _, line := range recorded {
		if !slices.Contains(current, line) {
			t.Errorf("gone: %s\nUsers or other nodes may depend on it: restore it, for example as a hidden alias. To break with them on purpose, delete the line from %s.", line, file)
		}
	}
	if *update {
		slices.Sort(all)
		if err := os.WriteFile(file, []byte(strings.Join(all, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// commands returns a command and its subcommands with their aliases and flags, including hidden ones.
func commands(c *cobra.Command) []string {
	c.InitDefaultVersionFlag()
	path := c.CommandPath()
	lines := []string{path}
	for _, alias := range c.Aliases {
		lines = append(lines, c.Parent().CommandPath()+" "+alias+" (alias of "+c.Name()+")")
	}
	c.NonInheritedFlags().VisitAll(func(f *pflag.Flag) {
		value := " " + f.Value.Type()
		if f.NoOptDefVal != "" {
			value = "[=" + f.Value.Type() + "]"
		}
		lines = append(lines, path+" --"+f.Name+value)
		if f.Shorthand != "" {
			lines = append(lines, path+" -"+f.Shorthand+" (--"+f.Name+")")
		}
	})
	for _, sub := range c.Commands() {
		lines = append(lines, commands(sub)...)
	}
	return lines
}

// routes returns the routes of the Docker API. Managers of a swarm serve those of `skep manage`, too.
func routes() []string {
	var lines []string
	for _, router := range daemon.ManageRouters(&multiengine.Cluster{}) {
		for _, r := range router.Routes() {
			lines = append(lines, "route of skep manage: "+r.Method+" "+r.Path)
		}
	}
	daemonRouters := []dockerapi.Router{
		swarmapi.New(nil, nil),
		logapi.Router{},
		historyapi.Router{},
		volumefiles.Router{},
		drainapi.Router{},
	}
	for _, router := range daemonRouters {
		for _, r := range router.Routes() {
			lines = append(lines, "route of skep daemon: "+r.Method+" "+r.Path)
		}
	}
	return lines
}

// hubRoutes asks a hub which methods it allows for each path.
func hubRoutes(t *testing.T) []string {
	h, err := hub.New(hub.Config{Listen: []string{"127.0.0.1:0"}, Data: filepath.Join(t.TempDir(), "hub.db")})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	stopped := make(chan error)
	go func() { stopped <- h.Run(ctx) }()
	defer func() {
		stop()
		if err := <-stopped; err != nil {
			t.Error(err)
		}
	}()
	var lines []string
	for _, path := range []string{"/healthz", "/v1/clusters", "/v1/clusters/{token}"} {
		url := h.URLs()[0] + strings.Replace(path, "{token}", strings.Repeat("0", 32), 1)
		r, err := http.NewRequestWithContext(ctx, http.MethodOptions, url, http.NoBody)
		if err != nil {
			t.Fatal(err)
		}
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		for method := range strings.SplitSeq(resp.Header.Get("Allow"), ", ") {
			lines = append(lines, "route of skep hub: "+method+" "+path)
		}
	}
	return lines
}

type counts struct{}

func (counts) Counts() metrics.Counts {
	return metrics.Counts{Engines: map[string]int{"": 1}, Containers: map[string]int{"": 1}}
}

// metricNames returns the metrics and their labels.
func metricNames(t *testing.T) []string {
	m := metrics.New("", counts{})
	m.Watch(func() metrics.Swarm {
		some := map[string]int{"": 1}
		return metrics.Swarm{ID: "id", Manager: true, CertificateTo: time.Now(), Leader: &manager.Counts{
			Nodes: some, Tasks: some,
			EachNode:    []manager.NodeState{{DiskFull: true}},
			EachService: []manager.ServiceCounts{{Pending: some, UpdateState: "paused"}},
			Volumes:     manager.VolumeCounts{Waiting: map[manager.VolumeWait]int{{}: 1}, Moving: some},
		}}
	})
	m.WatchHealth(func() metrics.Health {
		return metrics.Health{Findings: map[string]int{"": 1}, Paths: map[metrics.Path]bool{{}: true},
			LastBackup: time.Now(), Faults: map[metrics.Fault]time.Time{{}: time.Now()},
			Snapshots: snapshot.Overview{Stacks: map[string]snapshot.Status{"shop": {}}}}
	})
	m.WatchDisk(func() metrics.Disk { return metrics.Disk{Measured: true} })
	m.Request(http.MethodGet, "/info", http.StatusOK, 0)
	w := httptest.NewRecorder()
	m.Handler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", http.NoBody))
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(w.Body)
	if err != nil {
		t.Fatal(err)
	}
	var lines []string
	for name, family := range families {
		lines = append(lines, "metric "+name+" "+strings.ToLower(family.GetType().String()))
		for _, label := range family.GetMetric()[0].GetLabel() {
			lines = append(lines, "metric "+name+"{"+label.GetName()+"}")
		}
	}
	return lines
}

// namePatterns match the names that the program has no table of. They are constants in many packages.
var namePatterns = map[string]*regexp.Regexp{
	"environment variable": regexp.MustCompile(`^((SKEP|SWARM|DOCKER)_[A-Z_]+|DEBUG|DOCKERD|DOCKERD_FLAGS|TMPDIR)$`),
	"label":                regexp.MustCompile(`^(skep|com\.docker)\.[a-z._-]+$`),
	"attribute":            regexp.MustCompile(`^((node|engine)\.[a-z.]+|storagedriver|kernelversion|operatingsystem|ostype)$`),
	"expression":           regexp.MustCompile(`^(affinity|constraint|reschedule|whitelist):$`),
	"option":               regexp.MustCompile(`^(kv|swarm|token)\.[a-z]+$`),
	"path":                 regexp.MustCompile(`^(/skep|docker/swarm)(/doctor)?/[a-z]+$`),
	"rpc metadata":         regexp.MustCompile(`^(skep-verdict|heard|not-leader|stranger|redirect|forwarded_cert(_[a-z]+)?|remote_addr|skep-engine/1)$`),
}

// names returns the string literals of the program that match namePatterns.
func names(t *testing.T) []string {
	const files = `{{if .Module}}{{if .Module.Main}}{{range .GoFiles}}{{$.Dir}}/{{.}}{{"\n"}}{{end}}{{end}}{{end}}`
	list := exec.Command("go", "list", "-deps", "-f", files, module+"/cmd/skep")
	list.Env = append(os.Environ(), "GOOS=linux")
	out, err := list.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	var lines []string
	for _, file := range strings.Fields(string(out)) {
		parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(parsed, func(n ast.Node) bool {
			if literal, ok := n.(*ast.BasicLit); ok && literal.Kind == token.STRING {
				text, _ := strconv.Unquote(literal.Value)
				for kind, pattern := range namePatterns {
					if pattern.MatchString(text) {
						lines = append(lines, kind+" "+text)
					}
				}
			}
			return true
		})
	}
	return lines
}
