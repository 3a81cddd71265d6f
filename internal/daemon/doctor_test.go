package daemon

import (
	"context"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/daemon/metrics"
	"github.com/skep/skep/internal/lib/faultlog"
	"github.com/skep/skep/internal/swarm/agent/executor/docker"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/network/pathprobe"
	"github.com/skep/skep/internal/swarm/node"
	"github.com/skep/skep/internal/swarm/ops/doctor"
)

// tunnelToN2 is an active node with one path.
type tunnelToN2 struct {
	doctor.Node
	doctor.Tunnels
	works atomic.Bool
	store *store.Store
}

func (n *tunnelToN2) Store() *store.Store { return n.store }

func (*tunnelToN2) Local() node.Local { return node.Local{State: node.Active} }

func (n *tunnelToN2) ProbePaths(context.Context, bool) pathprobe.Survey {
	p := pathprobe.Path{Kind: pathprobe.VXLAN, PeerID: "id2", Peer: "n2", Address: "192.0.2.2", Port: 4799, Sent: 50}
	if n.works.Load() {
		p.Answered = p.Sent
	}
	return pathprobe.Survey{Paths: []pathprobe.Path{p}}
}

func TestNodeDaemon_showsProblemsAsWarningsAndMetrics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := DaemonConfig{Node: node.Config{Dir: t.TempDir(), Findings: &finding.Set{}}}
		tunnel := &tunnelToN2{store: storetest.New(t)}
		engine := func(context.Context) doctor.EngineStatus { return doctor.EngineStatus{} }
		d := &nodeDaemon{cfg: cfg, node: node.New(cfg.Node), journal: new(faultlog.Journal), executor: new(docker.Executor),
			doctor: doctor.New(doctor.Config{Node: tunnel, Tunnels: tunnel, Engine: engine})}
		registry := metrics.New("1.0", nil)
		registry.WatchHealth(d.healthMetrics)
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer stop()
		running.Go(func() { d.doctor.Run(ctx) })

		check := func(warning string, samples ...string) {
			t.Helper()
			got := d.warnings()
			if len(got) != min(len(warning), 1) || !strings.HasPrefix(strings.Join(got, ""), warning) {
				t.Errorf("got the warnings %q, want %q", got, warning)
			}
			w := httptest.NewRecorder()
			registry.Handler().ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
			for _, sample := range samples {
				if !strings.Contains(w.Body.String(), "\n"+sample+"\n") {
					t.Errorf("the metrics lack %s", sample)
				}
			}
		}
		const path = `skep_path_up{peer="n2",peer_id="id2",port="4799/udp"} `
		time.Sleep(15 * time.Second)
		check("", path+"1", `skep_node_state{state="inactive"} 1`)
		time.Sleep(10 * time.Second)
		check("Packets from this node to n2 at 192.0.2.2, port 4799/udp, get no answer. Check that", path+"0")

		tunnel.works.Store(true)
		time.Sleep(10 * time.Second)
		cfg.Node.Findings.Replace("test", finding.Finding{Check: finding.Disk, Cause: "It is full.", Remedy: "Free it."})
		check("It is full. Free it.", path+"1", `skep_findings{check="disk"} 1`)

		cfg.Node.Findings.Replace("test")
		d.journal.Logger(slog.New(slog.DiscardHandler)).Error("cannot serve users", faultlog.UntilRestart("users"))
		check("", `skep_findings{check="log"} 1`)

		for i, plugins := range [][]*swarmv1.PluginDescription{
			extension.Capabilities{Skep: true}.Plugins(), {{Type: "Volume", Name: "local"}},
		} {
			time.Sleep(time.Second)
			n := &swarmv1.Node{Id: fmt.Sprint("id", i), Spec: &swarmv1.NodeSpec{},
				Description: &swarmv1.NodeDescription{Engine: &swarmv1.EngineDescription{Plugins: plugins}}}
			if err := tunnel.store.Update(ctx, func(tx *store.Tx) error { return tx.Create(n) }); err != nil {
				t.Fatal(err)
			}
		}
		check("Node id1 has joined as a plain Docker Engine", `skep_findings{check="engine"} 1`)
	})
}
