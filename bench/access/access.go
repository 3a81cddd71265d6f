// Package access measures what the checks of roles add to docker service ls.
//
// It starts a lab with one manager of skep, and creates services without tasks in one stack. An admin, a deployer
// and a viewer of that stack take turns to list them, all with a certificate on the same port. For each, the table
// has the median time of the command, and of its request alone on an open connection.
//
// The goal is less than 5 % more than the admin's time, for 1,000 services. The lab is removed at the end.
package access

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/skep/skep/bench/figures"
	"github.com/skep/skep/bench/httpcall"
	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/bench/scenario"
)

const port = 2376

// New defines the flags of the scenario, and returns the scenario.
func New(flags *flag.FlagSet, env *scenario.Env) scenario.Func {
	b := &bench{Env: env}
	scenario.CountVar(flags, &b.runs, "runs", 101, "number of measurements for each role")
	scenario.CountVar(flags, &b.services, "services", 1000, "number of services")
	env.SkepFlag(flags)
	cfg := labswarm.Config{Managers: 1, DaemonFlags: []string{"--user-listen", fmt.Sprint(":", port)}}
	return func(ctx context.Context) error { return labswarm.Run(ctx, env, cfg, b.run) }
}

type bench struct {
	*scenario.Env
	runs, services int
	swarm          *labswarm.Swarm
}

// user is a user with the name of its role, and its times.
type user struct {
	role               string
	client             *httpcall.Client
	commands, requests []time.Duration
}

func (b *bench) run(ctx context.Context, s *labswarm.Swarm) error {
	b.swarm = s
	if err := b.createServices(ctx); err != nil {
		return err
	}
	users := []*user{{role: "admin"}, {role: "deployer"}, {role: "viewer"}}
	for _, u := range users {
		if err := b.add(ctx, u); err != nil {
			return err
		}
	}
	for run := range b.runs {
		for i := range users {
			if err := b.measure(ctx, users[(i+run)%len(users)]); err != nil {
				return err
			}
		}
	}
	table := figures.NewTable(os.Stdout, fmt.Sprint(b.services, " services"), "`docker service ls`", "its request")
	for _, u := range users {
		table.Row(u.role, compare(u.commands, users[0].commands), compare(u.requests, users[0].requests))
	}
	return nil
}

func (b *bench) createServices(ctx context.Context) error {
	for i := range b.services {
		spec := swarm.ServiceSpec{
			Annotations: swarm.Annotations{
				Name: fmt.Sprint("shop_", i), Labels: map[string]string{"com.docker.stack.namespace": "shop"},
			},
			Mode: swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: new(uint64)}},
			// No environment or command: without them, the viewer's answer is as long as the others.
			TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "web@sha256:" + strings.Repeat("0", 64)}},
		}
		if _, err := b.swarm.Manager().ServiceCreate(ctx, client.ServiceCreateOptions{Spec: spec}); err != nil {
			return err
		}
	}
	return nil
}

// add adds a user to the swarm, and gives it a docker context and an HTTP client.
func (b *bench) add(ctx context.Context, u *user) error {
	file := filepath.Join(b.Dir, u.role+".zip")
	args := []string{"user", "add", u.role, "--role", u.role, "-o", file}
	if u.role != "admin" {
		args = append(args, "--stack", "shop")
	}
	if _, err := b.swarm.Client(ctx, b.Skep, args...); err != nil {
		return err
	}
	if _, err := b.swarm.Docker(ctx, "context", "import", u.role, file); err != nil {
		return err
	}
	dir, err := b.swarm.Docker(ctx, "context", "inspect", "--format", "{{.Storage.TLSPath}}/docker", u.role)
	if err != nil {
		return err
	}
	pair, err := tls.LoadX509KeyPair(filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem"))
	if err != nil {
		return err
	}
	ca, err := os.ReadFile(filepath.Join(dir, "ca.pem"))
	if err != nil {
		return err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	u.client = b.swarm.HTTP("https", b.swarm.Nodes[0].At(port))
	u.client.Transport.TLSClientConfig = &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: roots}
	return nil
}

// measure times one command and one request.
func (b *bench) measure(ctx context.Context, u *user) error {
	began := time.Now()
	out, err := b.swarm.Docker(ctx, "--context", u.role, "service", "ls")
	if err != nil {
		return err
	}
	u.commands = append(u.commands, time.Since(began))
	if listed := strings.Count(out, "shop_"); listed != b.services {
		return fmt.Errorf("the %s sees %d of %d services", u.role, listed, b.services)
	}
	took, err := u.client.Time(ctx, "/services?status=true")
	u.requests = append(u.requests, took)
	return err
}

// compare returns the median of times, and how much more that is than the admin's.
func compare(times, admin []time.Duration) string {
	median := figures.Median(times).Seconds()
	return fmt.Sprintf("%.1f ms (%+.1f %%)", median*1000, (median/figures.Median(admin).Seconds()-1)*100)
}
