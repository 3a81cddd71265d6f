package plan_test

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/deploy/projectpath"
	"github.com/skep/skep/internal/deploy/stack"
	"github.com/skep/skep/internal/swarm/model/history"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// forge stores a service as a deployer can: with any label, and with volumes of the stack.
func (m *machines) forge(name, label string, volumes ...string) swarm.ServiceSpec {
	spec := swarm.ServiceSpec{TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "a"}}}
	spec.Name = name
	spec.Labels = map[string]string{stack.Label: "shop", projectpath.Label: label}
	for _, v := range volumes {
		c := spec.TaskTemplate.ContainerSpec
		c.Mounts = append(c.Mounts, mount.Mount{Type: mount.TypeVolume, Source: v, Target: "/" + v})
	}
	m.Deployed[name] = spec
	return spec
}

func placing(key projectpath.Key, source string) string {
	return fmt.Sprintf(`{"Root":{},"Places":{%q:{"Source":%q,"Written":true}}}`, string(key), source)
}

// sent returns the names, marks and contents in the archive for the first volume of the last plan.
func (m *machines) sent() string {
	m.t.Helper()
	var archive bytes.Buffer
	u := m.last.Volumes[0].Upload
	if err := u.Pack(&archive, u.IsNew, u.Summary); err != nil {
		m.t.Fatal(err)
	}
	var all []string
	r := tar.NewReader(&archive)
	for h, err := r.Next(); err == nil; h, err = r.Next() {
		content, _ := io.ReadAll(r)
		all = append(all, h.Name+h.PAXRecords[volumestatus.SuppliedRecord]+string(content))
	}
	return fmt.Sprint(all)
}

func TestNew_takesNoPlaceFromALabelAlone(t *testing.T) {
	file := mounting("./data:/d ~/new:/n")
	mounts := "shop_a has " + volumeOf("data") + ":/d " + volumeOf("~/new") + ":/n []"
	for label, warning := range map[string]string{
		placing("data", "/etc/data"):                         "says /etc/data, which the stack's mounts do not confirm",
		placing("data", "blog_db"):                           "says blog_db",
		placing("data", "shop_named"):                        "says shop_named",
		placing("data/etc", "/etc"):                          "!WARNING",
		placing("~", "/root"):                                "!WARNING",
		placing("~", volumeOf("~")):                          "!WARNING",
		`{"Root":{"Node":"n1","Dir":"/etc","Home":"/root"}}`: "!WARNING",
		"{": "is invalid",
	} {
		m := newMachines(t, nil).want(mounting("./data:/d")).apply("n1")
		m.forge("shop_a", label, volumeOf("data"), "shop_named")
		m.want(file, mounts, warning)
	}
}

func TestNew_letsNoVolumeOfADeployerReplaceADirectory(t *testing.T) {
	for _, key := range []projectpath.Key{".", "data", "data/bin"} {
		m := newMachines(t, nil).onNode("n1").want(mounting("./data:/d")).apply("n1")
		m.forge("shop_0", placing(key, volumeOf(key)), volumeOf(key))
		m.record(volumeOf(key), "n1", "shop_0")
		m.want(mounting("./data:/d", "./new:/n ./data/bin:/b"), "keep service shop_a",
			"shop_b has /srv/shop/new:/n,create=true /srv/shop/data/bin:/b")
	}
}

func TestNew_sendsOnlyWhatTheFilesMount(t *testing.T) {
	m := newMachines(t, map[string]string{"data/seed": "=seed", "key": "=key", "src/main": "=code"})
	m.Tracked = map[projectpath.Key]bool{"src": true, "src/main": true}
	m.forge("shop_a", placing(".", volumeOf(".")), volumeOf("."))
	if got := m.want(mounting("./data:/d"), "(5B)").sent(); got != "[./ data/1 data/seed=seed]" {
		t.Errorf("a new volume gets %s", got)
	}
	if got := m.apply("n1").want(mounting("./data:/d"), "!update").sent(); got != "[./ data/1 src]" {
		t.Errorf("a volume with data gets %s", got)
	}
}

func TestNewRollback_takesNoPlaceFromALabelAlone(t *testing.T) {
	m := newMachines(t, nil).onNode("n1").want(mounting("./data:/d /:/host:ro")).apply("n1")
	recorded := m.Services[0].Spec
	release := &history.Release{Number: 1, Services: []history.Service{{Spec: recorded}}}
	for _, label := range []string{placing(".", "/"), placing("data", volumeOf("data")), `{"Root":{"Dir":"/etc"}}`, "{"} {
		m.Services[0].Spec = m.forge("shop_a", label, volumeOf("data"))
		if got := m.wantRollback(release).Services[0].Spec.Labels[projectpath.Label]; got != recorded.Labels[projectpath.Label] {
			t.Errorf("after %s: got %s", label, got)
		}
	}
}

func TestNew_findsAPathAgainThatARollbackHasTakenAway(t *testing.T) {
	files := map[string]string{"logs/seed": "1"}
	for source, m := range map[string]*machines{
		volumeOf("logs"): newMachines(t, files), "/srv/shop/logs": newMachines(t, files).onNode("n1"),
	} {
		m.want(mounting("./data:/d")).apply("n1")
		release := &history.Release{Number: 1, Services: []history.Service{{Spec: m.Services[0].Spec}}}
		file := mounting("./data:/d ./logs:/l")
		m.last = m.want(file).apply("n1").wantRollback(release)
		m.apply("n1").want(file, source+":/l", "!is new", "!WARNING")
	}
}

func TestNewRollback_runsNoJobThatAClientHasListed(t *testing.T) {
	job := newWorld(t).deploy("services: {migrate: {image: a, deploy: {mode: replicated-job}}}").Services[0].Spec
	release := releaseOf(t, web(""))
	release.Services[0].After = []string{job.Name}
	release.Services = append(release.Services, history.Service{Spec: job})
	if p := newWorld(t).deploy(web("")).wantRollback(release, "keep service shop_web"); p.Changes {
		t.Errorf("got %s", p)
	}
}

func TestNewRollback_givesAServiceOfAnAdminNoConfigOfADeployer(t *testing.T) {
	const configs = "\nconfigs: {script: {content: x}}"
	powerful := web("configs: [script], cap_add: [SYS_ADMIN]") + configs
	plain := web("configs: [script], ports: ['80:80']") + configs
	for _, c := range []struct{ recorded, current, want string }{
		{powerful, plain, "refused: service shop_web has settings that need an admin, and config shop_script was changed"},
		{powerful, powerful, "WARNING config shop_script was changed"},
		{plain, plain, "WARNING config shop_script was changed"},
	} {
		w := newWorld(t).deploy(c.current)
		w.Contents[0].Version++
		w.wantRollback(releaseOf(t, c.recorded), c.want)
	}
}

func TestNew_keepsASuppliedDirectoryOfAnotherFolderOnTheNode(t *testing.T) {
	file := mounting("./site:/site:ro")
	m := newMachines(t, map[string]string{"site/large": strings.Repeat("x", 2<<20)}).onNode("n1").want(file).apply("n1")
	m.Here.Dir = "/srv/next"
	m.want(file, "has /srv/next/site:/site").apply("n1").want(file, "has /srv/next/site:/site", "!restarts")
}
