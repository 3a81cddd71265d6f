package contents_test

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/testing/protocmp"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/scheduler"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/ops/snapshots/catalog"
	"github.com/skep/skep/internal/swarm/ops/snapshots/contents"
)

type swarm struct {
	*store.Store
	t *testing.T
}

func (s swarm) change(edit func(*store.Tx) error) {
	s.t.Helper()
	if err := s.Update(s.t.Context(), edit); err != nil {
		s.t.Fatal(err)
	}
}

// put creates an object. In its text, SHOP stands for the label of that stack.
func (s swarm) put(o store.Object, text string) {
	s.t.Helper()
	text = strings.ReplaceAll(text, "SHOP", `labels {key: "com.docker.stack.namespace" value: "shop"}`)
	if err := prototext.Unmarshal([]byte(text), o); err != nil {
		s.t.Fatal(err)
	}
	s.change(func(tx *store.Tx) error { return tx.Create(o) })
}

func (s swarm) place(name, node, owner string) {
	r := &localvolume.Record{Name: name, Owner: owner, Stack: "shop"}
	r.Place(localvolume.Node{ID: node, Hostname: node}, true)
	r.Token = "token"
	s.change(func(tx *store.Tx) error { return records.Put(tx, r) })
}

func (s swarm) powerOff(node string) {
	s.change(func(tx *store.Tx) error {
		n := store.Copy(tx.Nodes.Get(node))
		n.Status = &swarmv1.NodeStatus{State: swarmv1.NodeStatus_DOWN}
		return tx.Update(n)
	})
}

func empty(t *testing.T, nodes ...string) swarm {
	s := swarm{storetest.New(t), t}
	engine := &swarmv1.EngineDescription{Plugins: extension.Capabilities{Skep: true, MovesVolumes: true}.Plugins()}
	for _, name := range nodes {
		s.change(func(tx *store.Tx) error {
			return tx.Create(&swarmv1.Node{
				Id: name, Spec: &swarmv1.NodeSpec{}, Status: &swarmv1.NodeStatus{State: swarmv1.NodeStatus_READY},
				Description: &swarmv1.NodeDescription{Hostname: name, Engine: engine},
			})
		})
	}
	return s
}

func shop(t *testing.T) swarm {
	s := empty(t, "n1", "n2")
	s.put(&swarmv1.Network{}, `id: "net" spec {annotations {name: "proxy"} driver_config {name: "overlay"}}`)
	s.put(&swarmv1.Secret{}, `id: "key" spec {annotations {name: "shop_key" SHOP} data: "old"}`)
	s.put(&swarmv1.Service{}, `id: "1" anonymous_volumes {replica: "1" target: "/cache" name: "shop_db.1-ab"} spec {
		annotations {name: "shop_db" SHOP labels {key: "skep.standby" value: "1m"}} replicated {replicas: 1}
		task {placement {constraints: "node.hostname==n2"} container {image: "db:10"
			secrets {secret_id: "key" secret_name: "shop_key"}
			mounts {type: VOLUME source: "shop_rows" target: "/rows"}
			mounts {type: VOLUME source: "shop_tmp" target: "/tmp" volume_options {labels {key: "skep.snapshot" value: "false"}}}
	}}}`)
	s.put(&swarmv1.Service{}, `id: "2" spec {
		annotations {name: "shop_migrate" SHOP} replicated_job {total_completions: 1} task {container {image: "web"}}}`)
	s.put(&swarmv1.Service{}, `id: "3" spec {
		annotations {name: "shop_web" SHOP labels {key: "caddy" value: "shop.example"} labels {key: "skep.after" value: "db,migrate"}
			labels {key: "skep-deploy.data-paths" value: '["/srv/files"]'}}
		replicated {replicas: 1} endpoint {ports {target_port: 80 published_port: 80}}
		task {networks {target: "net"} container {image: "web"
			mounts {type: BIND source: "/srv/files" target: "/files"}
			mounts {type: BIND source: "/var/run/docker.sock" target: "/sock" readonly: true}
			mounts {type: BIND source: "/mnt/logs" target: "/logs"}
			mounts {type: VOLUME source: "nas" target: "/nas" volume_options {driver_config {name: "nfs"}}}
	}}}`)
	for _, name := range []string{"shop_rows", "shop_tmp", "shop_db.1-ab", "/srv/files"} {
		s.place(name, "n2", "shop_db")
	}
	return s
}

// saved returns the manifest of shop in version 1 of the format. Its file must never change.
func saved(t *testing.T, replacements ...string) *catalog.Manifest {
	t.Helper()
	text, err := os.ReadFile("testdata/version1.json")
	m := new(catalog.Manifest)
	if err == nil {
		err = json.Unmarshal([]byte(strings.NewReplacer(replacements...).Replace(string(text))), m)
	}
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// restore plans the restore of one snapshot. node may be nil.
func (s swarm) restore(m *catalog.Manifest, as string, node *swarmv1.Node) *contents.Plan {
	return contents.Restore(s.View(), []*catalog.Manifest{m}, as, node, scheduler.New(scheduler.Config{}))[0]
}

func (s swarm) plan(m *catalog.Manifest, as string, wantLines ...string) *contents.Plan {
	s.t.Helper()
	p := s.restore(m, as, nil)
	if p.Err != nil {
		s.t.Fatal(p.Err)
	}
	for _, want := range wantLines {
		if text := strings.Join(p.Lines, "\n"); !strings.Contains(text, want) {
			s.t.Errorf("the plan lacks %q:\n%s", want, text)
		}
	}
	return p
}

func equal(t *testing.T, got, want any) {
	t.Helper()
	if diff := cmp.Diff(want, got, protocmp.Transform()); diff != "" {
		t.Error(diff)
	}
}

func TestCollect_hasAllDataWithAHome_andNamesTheRest(t *testing.T) {
	m := shop(t).mustCollect()
	equal(t, m.Homes, []*catalog.Home{{Hostname: "n2", Volumes: []string{"/srv/files", "shop_db.1-ab", "shop_rows"}}})
	equal(t, m.Omitted, map[string]string{
		"shop_tmp": "it has opted out", "/mnt/logs": "it has no data yet", "nas": "it is on network storage, or belongs to a plugin",
	})
	equal(t, m.Objects.StoreSnapshot, saved(t).Objects.StoreSnapshot)
}

func TestCollect_failsWithoutAHome(t *testing.T) {
	s := shop(t)
	s.powerOff("n2")
	if _, err := s.collect(); err == nil || !strings.Contains(err.Error(), "n2, which is down") {
		t.Fatal(err)
	}
}

func TestSparingStandby_isFreshWholeAndOfThisRelease(t *testing.T) {
	for name, edit := range map[string]func(*localvolume.Standby){
		"good":               func(*localvolume.Standby) {},
		"before the release": func(s *localvolume.Standby) { s.Time = s.Time.Add(-2 * time.Minute) },
		"before a restore":   func(s *localvolume.Standby) { s.Replaced = s.Time },
		"incomplete":         func(s *localvolume.Standby) { delete(s.Tokens, "shop_tmp") },
		"of other data":      func(s *localvolume.Standby) { s.Tokens["shop_tmp"] = "other" },
		"no gain":            func(s *localvolume.Standby) { s.LastRound.NoSnapshot = "" },
	} {
		s := shop(t)
		now := time.Now().Add(time.Minute)
		standby := &localvolume.Standby{
			ID: "s", Node: localvolume.Node{ID: "n1"}, Time: now, LastRound: localvolume.RoundCost{NoSnapshot: "ext4"},
			Tokens: map[string]string{"shop_rows": "token", "shop_tmp": "token"},
		}
		home := &catalog.Home{Volumes: standby.Volumes()}
		edit(standby)
		s.change(func(tx *store.Tx) error { return records.PutStandby(tx, standby) })
		if got := contents.SparingStandby(s.View(), "shop", home, now); (got != nil) != (name == "good") {
			t.Errorf("%s: got %v", name, got)
		}
		if contents.SparingStandby(s.View(), "shop", home, now.Add(time.Hour)) != nil {
			t.Errorf("%s: it is used after an hour", name)
		}
	}
}

func TestRestore_onANewSwarm_needsNoOldMachine_andRunsNoJob(t *testing.T) {
	p := empty(t, "a").plan(saved(t), "", "loses the constraint node.hostname==n2", "shop_rows on a", "shop_tmp is not in the snapshot")
	equal(t, []int{len(p.Networks), len(p.Secrets), len(p.Services[0].GetAnonymousVolumes())}, []int{1, 1, 1})
	equal(t, p.Services[1].GetSpec().GetReplicatedJob().GetTotalCompletions(), uint64(0))
	equal(t, p.Services[2].GetSpec().GetAnnotations().GetLabels()["skep.after"], "db")
}

func TestRestore_inPlace_keepsTheHome_theProtection_andThePresentSecret(t *testing.T) {
	s := shop(t)
	s.put(&swarmv1.Service{}, `id: "4" spec {annotations {name: "shop_new" SHOP} task {container {}}}`)
	m := saved(t, `"1m"`, `"1h"`, `"b2xk"`, `"b2xkZXI="`, "node.hostname==n2", "node.role==worker", `"n2"`, `"n1"`)
	p := s.plan(m, "", "shop_rows on n2", "remove service shop_new")
	db := p.Services[0].GetSpec()
	equal(t, db.GetAnnotations().GetLabels()["skep.standby"], "1m")
	equal(t, db.GetTask().GetContainer().GetSecrets()[0].GetSecretName(), "shop_key-0badcafe")
	equal(t, string(p.Secrets[0].GetSpec().GetData()), "older")
}

func TestRestore_warnsOfOtherServicesWithTheSameData(t *testing.T) {
	s := shop(t)
	s.put(&swarmv1.Service{}, `id: "4" spec {annotations {name: "reports"} replicated {replicas: 1}
		task {container {mounts {type: VOLUME source: "shop_rows" target: "/rows"}}}}`)
	s.plan(saved(t), "", "Warning: shop_rows also goes back for reports")
}

func TestRestore_namesUnsavedDataOnANodeThatIsDown(t *testing.T) {
	s := shop(t)
	s.powerOff("n2")
	s.plan(saved(t, "node.hostname==n2", "node.role==worker"), "", "shop_rows on n1", "skep volume give-up shop_tmp")
}

func TestRestore_doesNotSeparateAServiceFromItsUnsavedData(t *testing.T) {
	s := shop(t)
	m := saved(t, "node.hostname==n2", "node.role==worker")
	err := s.restore(m, "", s.View().Nodes.Get("n1")).Err
	if err == nil || !strings.Contains(err.Error(), "restore with --node n2, or move it first with skep volume move shop_tmp n1") {
		t.Fatal(err)
	}
}

func TestRestore_aRehearsalSharesNothingWithProduction(t *testing.T) {
	p := shop(t).plan(saved(t), "drill", "does not get /var/run/docker.sock", "does not get /mnt/logs")
	equal(t, p.Loads[0].Names, []string{"/srv/files.drill", "drill_db.1-ab", "drill_rows"})
	equal(t, []int{len(p.Present), len(p.Networks)}, []int{0, 2})
	for _, n := range p.Networks {
		equal(t, n.GetSpec().GetInternal(), true)
	}
	for _, s := range p.Services {
		for _, shared := range []string{`"proxy"`, `"nas"`, "nfs", "caddy", "published_port", "standby", "sock", "shop_rows", "shop_key", `"/srv/files"`} {
			if strings.Contains(s.String(), shared) || len(s.GetSpec().GetTask().GetNetworks()) == 0 {
				t.Errorf("it has %s, or the engine's network: %v", shared, s)
			}
		}
	}
}

func TestRestore_refuses(t *testing.T) {
	other := empty(t, "a")
	other.put(&swarmv1.Service{}, `id: "9" spec {annotations {name: "blog"} endpoint {ports {target_port: 80 published_port: 80}}}`)
	for want, c := range map[string]struct {
		swarm
		*catalog.Manifest
		as string
	}{
		"needs port 80, which blog has": {other, saved(t), ""},
		"node.labels.disk==fast":        {empty(t, "a"), saved(t, "node.hostname==n2", "node.labels.disk==fast"), ""},
		"would mount shop_rows":         {empty(t, "a"), saved(t, `"source": "shop_rows"`, `"source": "v{{.Service.ID}}"`), ""},
		"another name than the saved":   {shop(t), saved(t), "shop"},
	} {
		if err := c.restore(c.Manifest, c.as, nil).Err; err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
