// Access measures what the checks of roles add to docker service ls.
//
//	make setup-tests build; sudo go run ./bench/access
//
// It starts a lab with one manager of skep, and creates services without tasks in one stack. An admin, a deployer
// and a viewer of that stack take turns to list them, all with a certificate on the same port. For each, the table
// has the median time of the command, and of its request alone on an open connection.
//
// The goal is less than 5 % more than the admin's time, for 1,000 services. The lab is removed at the end.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/skep/skep/bench/labswarm"
)

const port = 2376

func main() {
	var b bench
	flag.IntVar(&b.runs, "runs", 101, "number of measurements for each role")
	flag.IntVar(&b.services, "services", 1000, "number of services")
	flag.StringVar(&b.exe, "skep", "bin/skep", "the skep executable to measure (make build)")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := b.run(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench/access:", err)
		os.Exit(1)
	}
}

type bench struct {
	runs, services int
	exe, dir       string
	swarm          *labswarm.Swarm
}

// user is a user with the name of its role, and its times.
type user struct {
	role               string
	client             *http.Client
	commands, requests []time.Duration
}

func (b *bench) run(ctx context.Context) (err error) {
	if b.runs < 1 || b.services < 1 {
		return errors.New("-runs and -services must be positive")
	}
	if b.exe, err = filepath.Abs(b.exe); err != nil {
		return err
	}
	if b.dir, err = os.MkdirTemp("", "bacc"); err != nil {
		return err
	}
	b.swarm, err = labswarm.Start(ctx, labswarm.Config{
		Name: "bacc", Exe: b.exe, Dir: b.dir, DaemonFlags: []string{"--user-listen", fmt.Sprint(":", port)},
	})
	defer func() { err = errors.Join(err, b.swarm.Remove(), os.RemoveAll(b.dir)) }()
	if err != nil {
		return err
	}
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
	fmt.Printf("| %d services | `docker service ls` | its request |\n|---|---|---|\n", b.services)
	for _, u := range users {
		command, request := compare(u.commands, users[0].commands), compare(u.requests, users[0].requests)
		fmt.Printf("| %s | %s | %s |\n", u.role, command, request)
	}
	return nil
}

func (b *bench) createServices(ctx context.Context) error {
	api, err := client.New(client.WithHost(b.swarm.Hosts[0]))
	if err != nil {
		return err
	}
	defer func() { _ = api.Close() }()
	for i := range b.services {
		spec := swarm.ServiceSpec{
			Annotations: swarm.Annotations{
				Name: fmt.Sprint("shop_", i), Labels: map[string]string{"com.docker.stack.namespace": "shop"},
			},
			Mode: swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: new(uint64)}},
			// No environment or command: without them, the viewer's answer is as long as the others.
			TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "web@sha256:" + strings.Repeat("0", 64)}},
		}
		if _, err := api.ServiceCreate(ctx, client.ServiceCreateOptions{Spec: spec}); err != nil {
			return err
		}
	}
	return nil
}

// add adds a user to the swarm, and gives it a docker context and an HTTP client.
func (b *bench) add(ctx context.Context, u *user) error {
	file := filepath.Join(b.dir, u.role+".zip")
	args := []string{"user", "add", u.role, "--role", u.role, "-o", file}
	if u.role != "admin" {
		args = append(args, "--stack", "shop")
	}
	if _, err := b.swarm.Output(exec.CommandContext(ctx, b.exe, args...)); err != nil {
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
	u.client = &http.Client{Transport: &http.Transport{
		TLSClientConfig: &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: roots, MinVersion: tls.VersionTLS12},
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return b.swarm.Lab.Dial(ctx, b.address())
		},
	}}
	return nil
}

func (b *bench) address() netip.AddrPort {
	return netip.AddrPortFrom(b.swarm.Lab.Machines()[0].Addr, port)
}

// measure times one command and one request.
func (b *bench) measure(ctx context.Context, u *user) error {
	machine := b.swarm.Lab.Machines()[0].Name
	began := time.Now()
	out, err := b.swarm.Output(b.swarm.Lab.Command(ctx, machine, "docker", "--context", u.role, "service", "ls"))
	if err != nil {
		return err
	}
	u.commands = append(u.commands, time.Since(began))
	if listed := strings.Count(out, "shop_"); listed != b.services {
		return fmt.Errorf("the %s sees %d of %d services", u.role, listed, b.services)
	}
	address := "https://" + b.address().String() + "/services?status=true"
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, address, http.NoBody)
	if err != nil {
		return err
	}
	began = time.Now()
	resp, err := u.client.Do(r)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("the %s has got %s", u.role, resp.Status)
	}
	_, err = io.Copy(io.Discard, resp.Body)
	u.requests = append(u.requests, time.Since(began))
	return err
}

// compare returns the median of times, and how much more that is than the admin's.
func compare(times, admin []time.Duration) string {
	median := func(all []time.Duration) float64 { return slices.Sorted(slices.Values(all))[len(all)/2].Seconds() }
	return fmt.Sprintf("%.1f ms (%+.1f %%)", median(times)*1000, (median(times)/median(admin)-1)*100)
}
