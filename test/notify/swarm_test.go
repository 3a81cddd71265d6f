//go:build linux

package notify_test

import (
	"encoding/json"
	"fmt"
	"net/http"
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
	"github.com/skep/skep/test/shellswarm"
)

const (
	image = "tiny:1"
	hub   = "10.99.0.1"
	// token is in all URLs, and in the output of a task.
	token = "s3cret"
	// silence is longer than any message takes.
	silence = 3 * time.Minute
)

// swarm sends to a webhook and to both ports of a mail server.
type swarm struct {
	*shellswarm.Swarm

	heartbeats, late atomic.Int32
	fails            atomic.Bool // the webhook /late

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
	s := &swarm{Swarm: shellswarm.New(t, lab.Config{Images: []string{programs.TinyImage(t, image)}}, managers+workers)}
	s.DaemonEnv = []string{"SSL_CERT_FILE=" + s.Dir + "/cert.pem"}
	s.serveWebhooks()
	s.serveMail()
	for _, m := range s.Lab.Machines() {
		s.In(m.Name, "mkdir -p /run/skep && mount -t tmpfs -o size=100m small /run/skep")
	}
	s.Form(managers)
	s.Run("echo http://" + hub + "/hook/" + token + " | $SKEP notify add -")
	s.Run("$SKEP notify add " + mailURL("smtp", token) + " && $SKEP notify add " + mailURL("smtps", token))
	return s
}

func mailURL(scheme, password string) string {
	return "'" + scheme + "://skep:" + password + "@" + hub + "?from=skep@lab.example&to=ops@lab.example'"
}

func (s *swarm) serveWebhooks() {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /heartbeat/", func(http.ResponseWriter, *http.Request) { s.heartbeats.Add(1) })
	mux.HandleFunc("POST /late/", func(w http.ResponseWriter, _ *http.Request) {
		if s.fails.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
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
	s.Serve(hub, mux)
	s.T.Cleanup(func() {
		for _, m := range s.received() {
			s.T.Logf("%s %s\n%s", m.arrived.Format(time.TimeOnly), m.Title, m.Text)
		}
	})
}

func (s *swarm) serveMail() {
	s.Run("openssl req -x509 -newkey ed25519 -nodes -keyout key.pem -out cert.pem -subj /CN=mail -addext subjectAltName=IP:" + hub)
	script, err := filepath.Abs("testdata/mailserver.py")
	s.Must(err)
	server := s.Process(lab.Hub, "/usr/bin/python3", script, hub, s.Dir)
	s.Eventually(func() error {
		return shellswarm.Check(strings.Contains(server.Tail(3000), "ready\n"), server.Tail(3000))
	})
}

func (s *swarm) service(flags, command string) {
	s.T.Helper()
	s.Run("docker service create -d --no-resolve-image " + flags + " " + image + " /bin/tiny " + command)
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
	s.T.Helper()
	for _, cause := range causes {
		pattern := label + ": " + cause
		s.Eventually(func() error { return shellswarm.Check(len(s.matching(pattern)) > 0, "no message has "+pattern) })
		took := s.matching(pattern)[0].arrived.Sub(since).Round(time.Second)
		if s.T.Logf("%s after %s", pattern, took); took > 3*time.Minute && longtest.Enabled() {
			s.T.Error("that is more than three minutes")
		}
	}
}

// wantCounts checks how often each cause has begun and ended, and that the mail server has as many messages as the webhook.
func (s *swarm) wantCounts(times int, causes ...string) {
	s.T.Helper()
	for _, cause := range causes {
		begun := len(s.matching("Fault: " + cause))
		ended := len(s.matching("Resolved: " + cause))
		if begun != times || ended != times {
			s.T.Errorf("%q has begun %d times and ended %d times, want %d", cause, begun, ended, times)
		}
	}
	s.Eventually(func() error {
		letters, err := filepath.Glob(s.Dir + "/[45]*/new/*")
		if err != nil {
			return err
		}
		return shellswarm.Check(len(letters) == 2*len(s.received()), fmt.Sprint(len(letters), " mails on both ports"))
	})
}
