package metrics_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/daemon/metrics"
	"github.com/skep/skep/internal/swarm/model/snapshot"
)

const (
	dashboard  = "../../../packaging/grafana/skep.json"
	alerts     = "../../../packaging/prometheus/alerts.yaml"
	alertsTest = "../../../packaging/prometheus/alerts_test.yaml"
)

// exported returns the labels of each metric, with the names that queries use for histograms. All
// metrics also have the labels that Prometheus adds.
func exported(t *testing.T) map[string][]string {
	t.Helper()
	m := metrics.New("1.0", busy)
	m.Request("GET", "/", 200, 0)
	m.Watch(func() metrics.Swarm { return leading })
	m.WatchHealth(func() metrics.Health {
		return metrics.Health{Findings: map[string]int{"": 1}, Paths: map[metrics.Path]bool{{}: true},
			LastBackup: time.Now(), Faults: map[metrics.Fault]time.Time{{}: time.Now()},
			Snapshots: snapshot.Overview{Stacks: map[string]snapshot.Status{"shop": {}}}}
	})
	all := map[string][]string{"up": {"job", "instance"}}
	for name, family := range scrape(t, m) {
		labels := []string{"job", "instance"}
		for _, l := range family.GetMetric()[0].GetLabel() {
			labels = append(labels, l.GetName())
		}
		if family.GetMetric()[0].GetHistogram() == nil {
			all[name] = labels
			continue
		}
		all[name+"_sum"], all[name+"_count"], all[name+"_bucket"] = labels, labels, append(labels, "le")
	}
	return all
}

// checkQuery reports metrics and labels in a PromQL expression that skep does not export.
func checkQuery(t *testing.T, where, query string, exported map[string][]string) {
	t.Helper()
	var known []string // labels of any metric
	for _, labels := range exported {
		known = append(known, labels...)
	}
	label := regexp.MustCompile(`([a-z_]+)\s*(?:=~|!~|!=|=)`)
	selector := regexp.MustCompile(`([a-z_]+)\{([^}]*)\}`)
	text := regexp.MustCompile(`"[^"]*"`).ReplaceAllString(query, `""`)
	for _, s := range selector.FindAllStringSubmatch(text, -1) {
		for _, l := range label.FindAllStringSubmatch(s[2], -1) {
			if !slices.Contains(exported[s[1]], l[1]) {
				t.Errorf("%s: the metric %s has no label %s", where, s[1], l[1])
			}
		}
	}
	text = regexp.MustCompile(`\{[^}]*\}|\[[^\]]*\]`).ReplaceAllString(text, " ")
	grouping := regexp.MustCompile(`\b(?:by|without|on|ignoring|group_left|group_right)\s*\(([^)]*)\)`)
	for _, g := range grouping.FindAllStringSubmatch(text, -1) {
		for l := range strings.SplitSeq(g[1], ",") {
			if !slices.Contains(known, strings.TrimSpace(l)) {
				t.Errorf("%s: no metric has the label %s", where, l)
			}
		}
	}
	text = regexp.MustCompile(`\bgroup_(left|right)\b`).ReplaceAllString(grouping.ReplaceAllString(text, " "), " ")
	names := 0
	for _, word := range regexp.MustCompile(`[a-z_]+\b\s*\(?`).FindAllString(text, -1) {
		word = strings.TrimSpace(word)
		if strings.HasSuffix(word, "(") || slices.Contains([]string{"and", "or", "unless"}, word) {
			continue
		}
		if names++; exported[word] == nil {
			t.Errorf("%s: skep does not export the metric %s", where, word)
		}
	}
	if names == 0 {
		t.Errorf("%s: found no metric in %s", where, query)
	}
}

func TestDashboard_queriesOnlyWhatExists(t *testing.T) {
	raw, err := os.ReadFile(dashboard)
	if err != nil {
		t.Fatal(err)
	}
	var d struct {
		Panels []struct {
			ID      int
			Title   string
			Targets []struct{ Expr string }
		}
		Templating struct {
			List []struct{ Name, Definition string }
		}
	}
	if err := json.Unmarshal(raw, &d); err != nil {
		t.Fatal(err)
	}
	all, ids := exported(t), map[int]bool{}
	for _, p := range d.Panels {
		if ids[p.ID] {
			t.Errorf("two panels have the ID %d", p.ID)
		}
		ids[p.ID] = true
		for _, target := range p.Targets {
			checkQuery(t, "panel "+p.Title, target.Expr, all)
		}
	}
	for _, v := range d.Templating.List {
		// label_values(METRIC, LABEL)
		query, _, ok := strings.Cut(strings.TrimPrefix(v.Definition, "label_values("), ", "+v.Name+")")
		if ok {
			checkQuery(t, "variable "+v.Name, query, all)
		}
	}
	if len(ids) < 10 {
		t.Errorf("found only %d panels", len(ids))
	}
}

func TestAlerts_queryOnlyWhatExists(t *testing.T) {
	raw, err := os.ReadFile(alerts)
	if err != nil {
		t.Fatal(err)
	}
	all := exported(t)
	// The expression is on the line of expr, or on the lines below it, which are indented more.
	rules := regexp.MustCompile(`(?m)^ +- alert: (\w+)\n +expr: (?:\|((?:\n {10}.*)+)|(.*))$`).FindAllStringSubmatch(string(raw), -1)
	if n := strings.Count(string(raw), "- alert:"); n == 0 || n != len(rules) {
		t.Fatalf("found the expressions of %d of %d rules", len(rules), n)
	}
	for _, r := range rules {
		checkQuery(t, "alert "+r[1], r[2]+r[3], all)
	}
}

func TestAlerts_fireWhenTheyShould(t *testing.T) {
	promtool, err := exec.LookPath("promtool")
	if err != nil {
		if os.Getenv("SKEP_TEST_STRICT") == "1" {
			t.Fatal(err)
		}
		t.Skip("promtool is missing: make setup-tests installs it")
	}
	if _, err := os.Stat(alertsTest); err != nil { // go test runs this again if the file has changed
		t.Fatal(err)
	}
	for _, args := range [][]string{{"check", "rules", alerts}, {"test", "rules", alertsTest}} {
		if out, err := exec.CommandContext(t.Context(), promtool, args...).CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
}
