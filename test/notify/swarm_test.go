//go:build linux

package notify_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/testing/longtest"
	"github.com/skep/skep/test/programs"
)

const (
	image = "tiny:1"
	hub   = "10.99.0.1"
	// token is in all URLs, and in the output of a task.
	token = "s3cret"
	// waitTimeout detects hangs. It does not measure speed.
	waitTimeout = 5 * time.Minute
	// silence is longer than any message takes.
	silence = 3 * time.Minute
)

// swarm sends to a webhook and to both ports of a mail server.
type swarm struct {
	t        *testing.T
	lab      *lab.Lab
	exe, dir string
	daemons  map[string]*labtest.Process
	manager  string // gets the commands

	heartbeats, late atomic.Int32
	hangs            atomic.Bool // the webhook /late

	mu       sync.Mutex // guards messages
	messages []message
}

type message struct {
	Title, Text string
	arrived     time.Time
}

func newSwarm(t *testing.T, managers, workers int) *swarm {
	t.Parallel()
	labtest.Skip(t)
	labtest.Program(t, "aiosmtpd")
	s := &swarm{t: t, exe: labtest.Binary(t), daemons: map[string]*labtest.Process{}, manager: "n1"}
	s.lab = labtest.Up(t, lab.Config{Exe: programs.LabHelper(t), Images: []string{programs.TinyImage(t, image)}}, managers+workers)
	s.dir = filepath.Join(s.lab.Dir(), "skep")
	s.must(os.Mkdir(s.dir, 0o700))
	s.serveWebhooks()
	s.serveMail()
	first := s.lab.Machines()[0].Addr.String()
	for i, m := range s.lab.Machines() {
		s.in(m.Name, "mkdir -p /run/skep && mount -t tmpfs -o size=100m small /run/skep")
		s.start(m.Name, s.exe)
		role := "worker"
		if i < managers {
			role = "manager"
		}
		if i == 0 {
			s.run("docker swarm init --advertise-addr " + first)
		} else {
			s.run(fmt.Sprintf("docker -H %s swarm join --token $(docker swarm join-token -q %s) %s", s.host(m.Name), role, first))
		}
	}
	s.run("echo http://" + hub + "/hook/" + token + " | $SKEP notify add -")
	s.run("$SKEP notify add " + mailURL("smtp", token) + " && $SKEP notify add " + mailURL("smtps", token))
	return s
}

func mailURL(scheme, password string) string {
	return "'" + scheme + "://skep:" + password + "@" + hub + "?from=skep@lab.example&to=ops@lab.example'"
}

func (s *swarm) serveWebhooks() {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /heartbeat/", func(http.ResponseWriter, *http.Request) { s.heartbeats.Add(1) })
	mux.HandleFunc("POST /late/", func(_ http.ResponseWriter, r *http.Request) {
		if _, _ = io.Copy(io.Discard, r.Body); s.hangs.Load() {
			<-r.Context().Done()
			return
		}
		s.late.Add(1)
	})
	mux.HandleFunc("POST /hook/", func(_ http.ResponseWriter, r *http.Request) {
		m := message{arrived: time.Now()}
		_ = json.NewDecoder(r.Body).Decode(&m) // an empty message matches no pattern
		s.mu.Lock()
		defer s.mu.Unlock()
		s.messages = append(s.messages, m)
	})
	listener, err := s.lab.Listen(s.t.Context(), netip.MustParseAddrPort(hub+":80"))
	s.must(err)
	server := &http.Server{Handler: mux, ReadHeaderTimeout: waitTimeout}
	go func() { _ = server.Serve(listener) }()
	s.t.Cleanup(func() {
		_ = server.Close()
		for _, m := range s.received() {
			s.t.Logf("%s %s\n%s", m.arrived.Format(time.TimeOnly), m.Title, m.Text)
		}
	})
}

func (s *swarm) serveMail() {
	s.run("openssl req -x509 -newkey ed25519 -nodes -keyout key.pem -out cert.pem -subj /CN=mail -addext subjectAltName=IP:" + hub)
	script, err := filepath.Abs("testdata/mailserver.py")
	s.must(err)
	server := s.process(lab.Hub, "/usr/bin/python3", script, hub, s.dir)
	s.eventually(func() error { return check(strings.Contains(server.Tail(3000), "ready\n"), server.Tail(3000)) })
}

func (s *swarm) process(machine, exe string, args ...string) *labtest.Process {
	p := &labtest.Process{Lab: s.lab, In: machine, Exe: exe, Args: args, Log: filepath.Join(s.dir, machine+".log")}
	p.Start(s.t)
	s.t.Cleanup(func() {
		if p.Stop(s.t); s.t.Failed() {
			s.t.Logf("last log lines of %s:\n%s", machine, p.Tail(1500))
		}
	})
	return p
}

func (s *swarm) host(name string) string { return "unix://" + filepath.Join(s.dir, name+".sock") }

func (s *swarm) start(name, exe string) {
	s.daemons[name] = s.process(name, "env", "SSL_CERT_FILE="+s.dir+"/cert.pem", "NO_PROXY=*", "DOCKER_SERVICE_PREFER_OFFLINE_IMAGE=1",
		exe, "daemon", "--state-dir", filepath.Join(s.dir, name), "-H", s.host(name))
	s.eventually(func() error { return labtest.Get(s.host(name), "/_ping", nil) })
}

func (s *swarm) crash(names ...string) { s.must(s.lab.Crash(s.t.Context(), names...)) }

func (s *swarm) boot(names ...string) {
	s.must(s.lab.Start(s.t.Context(), names...))
	for _, name := range names {
		s.start(name, s.exe)
	}
}

func (s *swarm) try(machine, script string) (string, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), waitTimeout)
	defer cancel()
	out, err := s.lab.Command(ctx, machine, "env", "-C", s.dir, "SKEP="+s.exe, "DOCKER_CONFIG="+s.dir, "DOCKER_HOST="+s.host(s.manager),
		"sh", "-c", script).CombinedOutput()
	return string(out), check(err == nil, fmt.Sprintf("%s: %v: %s", script, err, out))
}

func (s *swarm) in(machine, script string) string {
	s.t.Helper()
	out, err := s.try(machine, script)
	s.must(err)
	return out
}

// run runs a script in the lab's LAN, and until repeats it until it succeeds.
func (s *swarm) run(script string) string {
	s.t.Helper()
	return s.in(lab.Hub, script)
}

func (s *swarm) until(script string) {
	s.t.Helper()
	s.eventually(func() error {
		_, err := s.try(lab.Hub, script)
		return err
	})
}

func (s *swarm) service(flags, command string) {
	s.t.Helper()
	s.run("docker service create -d --no-resolve-image " + flags + " " + image + " /bin/tiny " + command)
}

func (s *swarm) received() []message {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.messages)
}

// matching returns a message for each line that begins with a pattern.
func (s *swarm) matching(pattern string) (all []message) {
	for _, m := range s.received() {
		for range regexp.MustCompile("(?m)^"+pattern).FindAllString(m.Text, -1) {
			all = append(all, m)
		}
	}
	return all
}

// await waits for a message about each cause. Only the long run has a machine that is idle enough to limit the time.
func (s *swarm) await(since time.Time, label string, causes ...string) {
	s.t.Helper()
	for _, cause := range causes {
		pattern := label + ": " + cause
		s.eventually(func() error { return check(len(s.matching(pattern)) > 0, "no message has "+pattern) })
		took := s.matching(pattern)[0].arrived.Sub(since).Round(time.Second)
		if s.t.Logf("%s after %s", pattern, took); took > 3*time.Minute && longtest.Enabled() {
			s.t.Error("that is more than three minutes")
		}
	}
}

// wantCounts checks how often each cause has begun and ended, and that the mail server has as many messages as the webhook.
func (s *swarm) wantCounts(times int, causes ...string) {
	s.t.Helper()
	for _, cause := range causes {
		if begun, ended := len(s.matching("Fault: "+cause)), len(s.matching("Resolved: "+cause)); begun != times || ended != times {
			s.t.Errorf("%q has begun %d times and ended %d times, want %d", cause, begun, ended, times)
		}
	}
	s.eventually(func() error {
		letters, err := filepath.Glob(s.dir + "/[45]*/new/*")
		return cmp.Or(err, check(len(letters) == 2*len(s.received()), fmt.Sprint(len(letters), " mails on both ports")))
	})
}

func (s *swarm) eventually(check func() error) {
	s.t.Helper()
	labtest.Eventually(s.t, waitTimeout, check)
}

func (s *swarm) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func check(ok bool, otherwise string) error {
	if ok {
		return nil
	}
	return errors.New(otherwise)
}
