package create_test

import (
	"net/url"
	"strings"
	"testing"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/create"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestStandaloneSwarm_cpuSharesAreProcessors(t *testing.T) {
	cfg := clustertest.Strategy(t, "spread")
	cfg.StandaloneSwarm = true
	e := enginetest.Start(t, enginetest.Config{Name: "n1", CPUs: 3})
	clustertest.AddBusybox(e)
	c := enginetest.Cluster(t, cfg, e)
	for name, host := range map[string]string{"one": `{"CpuShares":1}`, "half": `{"NanoCpus":500000000,"CpuShares":2}`, "none": `{}`} {
		if _, err := clustertest.Create(t.Context(), c, name, `{"Image":"busybox","HostConfig":`+host+`}`); err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range map[string]int64{"one": 342, "half": 683, "none": 0} { // rounded up
		if got := clustertest.CPUShares(t, e, name); got != want {
			t.Errorf("%s has %d shares, want %d", name, got, want)
		}
	}
	if got := clustertest.InfoRows(c, e.Address())["Reserved CPUs"]; got != "1.5 / 3" {
		t.Errorf("reserved %s", got)
	}
	if _, err := clustertest.Create(t.Context(), c, "two", `{"Image":"busybox","HostConfig":{"CpuShares":2}}`); err == nil || !strings.Contains(err.Error(), "asked for 2 CPUs") {
		t.Errorf("more than there are: %v", err)
	}
	build, err := c.Builds.PlaceBuild(t.Context(), url.Values{"cpushares": {"1"}})
	if err != nil {
		t.Fatal(err)
	}
	defer build.Release()
	if got := build.Query.Get("cpushares"); got != "342" {
		t.Errorf("a build has %s shares", got)
	}
	if got := c.Reporter.Info().ServerVersion; got != "swarm/1.2.9" {
		t.Errorf("version %s", got)
	}
}

func TestCreate_warnsOfCPUSharesThatLookLikeProcessors(t *testing.T) {
	for name, tc := range map[string]struct {
		cfg  multiengine.Config
		host string
		want bool
	}{
		"a processor":         {multiengine.Config{}, `{"CpuShares":1}`, true},
		"a weight":            {multiengine.Config{}, `{"CpuShares":512}`, false},
		"nothing":             {multiengine.Config{}, `{}`, false},
		"as standalone Swarm": {multiengine.Config{StandaloneSwarm: true}, `{"CpuShares":1}`, false},
		"in a swarm":          {multiengine.Config{Swarm: &clustertest.Swarm{}}, `{"CpuShares":1}`, false},
	} {
		t.Run(name, func(t *testing.T) {
			e := enginetest.Start(t, enginetest.Config{Name: "n1", CPUs: 4})
			clustertest.AddBusybox(e)
			c := enginetest.Cluster(t, tc.cfg, e)
			answer, err := c.Creator.Create(t.Context(), create.Options{Body: []byte(`{"Image":"busybox","HostConfig":` + tc.host + `}`)})
			if err != nil {
				t.Fatal(err)
			}
			if warned := strings.Contains(string(answer), "--cpus 1"); warned != tc.want {
				t.Errorf("answer %s", answer)
			}
		})
	}
}
