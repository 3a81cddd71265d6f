//go:build linux

package deploy_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	moby "github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/testing/longtest"
	"github.com/skep/skep/test/programs"
)

// The published ports of testdata/shop.
const (
	proxyPort = 8080
	cachePort = 8099 // on 127.0.0.1 only
)

// The commands of a good and of a broken release in web/Dockerfile, and the log of the broken one.
const (
	goodCommand   = `["tiny", "serve"]`
	brokenCommand = `["tiny", "cat", "/settings.json"]`
	brokenLog     = "| tiny: open /settings.json: no such file"
)

// shop is the project of testdata/shop.
type shop struct{ *project }

func testApplication(t *testing.T, s *swarm) {
	p := shop{s.copyProject(t, "shop", "shop")}
	p.env = []string{"POSTGRES_DIR=" + programs.PostgresDir(t)}
	must(t, s.Lab.Load(t.Context(), labtest.ImageTar(t, "postgres:debian", programs.PostgresFiles(t)), "n1", "n2"))

	step(t, "it comes up in order", p.testFirstDeploy)
	step(t, "a port with an address is open only there", p.testBoundPort)
	step(t, "a second deploy changes nothing", func(t *testing.T) { p.wantNoChange(t) })
	step(t, "a changed source is in the plan", p.testPlan)
	step(t, "a broken release is rolled back without a failed request", p.testRollback)
	step(t, "a failed migration leaves the web service alone", p.testFailedMigration)
	step(t, "a broken release is replaced by a good one", p.testRepair)
	step(t, "it is an ordinary stack", p.testStackCommands)
}

func (p shop) testFirstDeploy(t *testing.T) {
	out := p.deploy(t, succeeded)
	must(t, contains(out, "build   image shop-web:skep-", "shop_data is new", "The stack shop runs"))
	if strings.Contains(out, "first password") {
		t.Error("the output has the data of a secret")
	}
	// The command has waited for the services, so the first request must succeed.
	for _, m := range p.Lab.Machines() {
		must(t, p.request(t.Context(), m, proxyPort))
	}
	p.wantAfter(t, "shop_migrate", "shop_db", moby.TaskStateRunning)
	p.wantAfter(t, "shop_web", "shop_migrate", moby.TaskStateComplete)
	p.wantAfter(t, "shop_web", "shop_cache", moby.TaskStateRunning)
	p.wantAfter(t, "shop_proxy", "shop_web", moby.TaskStateRunning)
	p.wantOutput(t, "shop_web", "one\nfirst password", "cat", "/release", "/run/secrets/password")
	p.wantOutput(t, "shop_cache", "SIZE=small", "env")
	psql := filepath.Join(programs.PostgresDir(t), "psql")
	p.docker(t, "exec", "shop_db.1", psql, "-h", "127.0.0.1", "-c", "insert into orders values (1)")
	if web := p.tasks(t, "service=shop_web"); len(web) != 2 || web[0].NodeID == web[1].NodeID {
		t.Errorf("the built image must run on two nodes: %+v", web)
	}
}

// wantAfter checks that all tasks of a service were created after those of another one had reached a state.
func (p shop) wantAfter(t *testing.T, service, dependency string, state moby.TaskState) {
	t.Helper()
	earlier, later := p.tasks(t, "service="+dependency), p.tasks(t, "service="+service)
	if len(earlier) == 0 || len(later) == 0 {
		t.Fatalf("%s has %d tasks, and %s has %d", dependency, len(earlier), service, len(later))
	}
	first := slices.MinFunc(later, func(a, b moby.Task) int { return a.CreatedAt.Compare(b.CreatedAt) })
	for _, task := range earlier {
		if task.Status.State != state || !task.Status.Timestamp.Before(first.CreatedAt) {
			t.Errorf("%s got a task at %s, but %s is %s since %s; want it %s before",
				service, first.CreatedAt, dependency, task.Status.State, task.Status.Timestamp, state)
		}
	}
}

func (p shop) testBoundPort(t *testing.T) {
	tiny, url := programs.Tiny(t), fmt.Sprintf("http://127.0.0.1:%d/", cachePort)
	for _, m := range p.Lab.Machines() {
		eventually(t, func() error {
			out, err := p.Lab.Command(t.Context(), m.Name, tiny, "get", url).CombinedOutput()
			return errors.Join(err, contains(string(out), "hello from"))
		})
		if p.request(t.Context(), m, cachePort) == nil {
			t.Errorf("port %d of %s answers in the LAN", cachePort, m.Name)
		}
	}
}

func (p shop) testPlan(t *testing.T) {
	versions := p.versions(t)
	p.write(t, "web/release", "two\n")
	planned := p.plan(t)
	planned.wantRestarts(t, "shop_web")
	from, to := planned.field(t, "shop_web", "Image")
	if running := p.service(t, "shop_web").Spec.TaskTemplate.ContainerSpec.Image; from != running || to == from {
		t.Errorf("the image changes from %s to %s, and the service has %s", from, to, running)
	}
	wantSame(t, "builds", planned.Builds, []string{to})
	if volumes := fmt.Sprint(planned.Volumes); volumes != "[{shop_data [n2]}]" {
		t.Errorf("the volumes are %s, want shop_data on n2", volumes)
	}
	wantSame(t, "versions after a dry run", p.versions(t), versions)
	if images := p.docker(t, "images", "-q", to); images != "" {
		t.Errorf("a dry run has built %s", images)
	}
	p.write(t, "web/release", "one\n")
}

// testRollback changes the cache, which succeeds, and then the web service, which fails.
func (p shop) testRollback(t *testing.T) {
	web := p.running(t, "shop_web")
	p.edit(t, ".env", "small", "large")
	p.edit(t, "web/Dockerfile", goodCommand, brokenCommand)
	p.write(t, "password.txt", "second password\n")
	p.withRequests(t, proxyPort, func() {
		must(t, contains(p.deploy(t, failed, "--rollback"), brokenLog, "the stack was rolled back"))
	})
	wantSame(t, "tasks of the web service", p.running(t, "shop_web"), web)
	hadChange := func(task moby.Task) bool { return slices.Contains(task.Spec.ContainerSpec.Env, "SIZE=large") }
	if !slices.ContainsFunc(p.tasks(t, "service=shop_cache"), hadChange) {
		t.Error("the cache was never changed")
	}
	p.wantOutput(t, "shop_cache", "SIZE=small", "env")

	// The former files describe what the swarm has now.
	p.edit(t, ".env", "large", "small")
	p.edit(t, "web/Dockerfile", brokenCommand, goodCommand)
	p.write(t, "password.txt", "first password\n")
	p.deploy(t, succeeded, "--dry-run")
}

// withRequests sends requests to a port of all nodes while do runs. The test fails if one of them does.
func (p *project) withRequests(t *testing.T, port uint16, do func()) {
	t.Helper()
	var client sync.WaitGroup
	stop, machines, sent := make(chan struct{}), p.Lab.Machines(), 0
	client.Go(func() {
		for {
			select {
			case <-stop:
				return
			case <-time.After(50 * time.Millisecond):
			}
			m := machines[sent%len(machines)]
			if err := p.request(t.Context(), m, port); err != nil {
				t.Errorf("request %d, to %s at %s: %v", sent, m.Name, time.Now().Format(time.StampMilli), err)
			}
			sent++
		}
	})
	defer func() {
		close(stop)
		client.Wait()
		if sent < len(machines) {
			t.Errorf("only %d requests were sent", sent)
		}
	}()
	do()
}

func (p shop) testFailedMigration(t *testing.T) {
	version, tasks := p.service(t, "shop_web").Version, p.taskIDs(t, "service=shop_web")
	p.write(t, "migration.sql", "alter table customers add name text;\n")
	p.write(t, "web/release", "two\n")
	must(t, contains(p.deploy(t, failed), "service shop_migrate", `relation "customers" does not exist`))
	if now := p.service(t, "shop_web").Version; now != version {
		t.Errorf("the web service has version %s, want %s", now, version)
	}
	wantSame(t, "tasks of the web service", p.taskIDs(t, "service=shop_web"), tasks)
}

// testRepair leaves a paused update behind, which the next release must replace.
func (p shop) testRepair(t *testing.T) {
	longtest.Only(t)
	db := p.running(t, "shop_db")
	p.write(t, "migration.sql", "alter table orders add name text;\n")
	p.write(t, "password.txt", "third password\n")
	p.withRequests(t, proxyPort, func() {
		p.edit(t, "web/Dockerfile", goodCommand, brokenCommand)
		must(t, contains(p.deploy(t, failed), "service shop_web", brokenLog))
		p.edit(t, "web/Dockerfile", brokenCommand, goodCommand)
		p.deploy(t, succeeded)
	})
	p.wantOutput(t, "shop_web", "two\nthird password", "cat", "/release", "/run/secrets/password")
	wantSame(t, "tasks of the database", p.running(t, "shop_db"), db)
	p.wantNoChange(t)
}

func (p shop) testStackCommands(t *testing.T) {
	must(t, contains(p.docker(t, "stack", "ls", "--format", "{{.Name}}={{.Services}}"), "shop=5"))
	must(t, contains(p.docker(t, "stack", "services", "--format", "{{.Name}}={{.Replicas}}", "shop"),
		"shop_cache=1/1", "shop_db=1/1", "shop_migrate=0/1", "shop_proxy=1/1", "shop_web=2/2"))
	must(t, contains(p.docker(t, "stack", "ps", "shop"), "shop_db.1", "shop_migrate.", "shop_web.2"))
	p.docker(t, "stack", "rm", "shop")
	for _, kind := range []string{"services", "secrets", "configs", "networks"} {
		eventually(t, func() error {
			var objects []struct {
				Name string
				Spec struct{ Name string }
			}
			must(t, labtest.Get(p.host, "/"+kind, &objects))
			for _, o := range objects {
				if name := o.Name + o.Spec.Name; strings.HasPrefix(name, "shop") {
					return fmt.Errorf("the %s still include %s", kind, name)
				}
			}
			return nil
		})
	}
}
