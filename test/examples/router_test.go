//go:build linux

package examples_test

import (
	"fmt"
	"strings"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/test/programs"
	"github.com/skep/skep/test/shellswarm"
)

func testRouter(s swarm) {
	s.need("curl")
	traefik := programs.Conda(s.T, "traefik")
	caddy := labtest.Program(s.T, "caddy")
	defer s.explainFailure("router", "blog", "handbook")
	s.standIn("traefik", traefik)
	s.standIn("caddy", caddy)
	// No certificate authority listens there, so Traefik serves a certificate of its own.
	s.ScriptEnv = []string{"DOMAIN=example.com", "ACME_EMAIL=you@example.com", "ACME_SERVER=https://127.0.0.1:1/directory"}
	s.deploy(`set -e; cd examples/router
		$SKEP deploy --yes -f router/compose.yaml
		$SKEP deploy --yes -f blog/compose.yaml
		$SKEP deploy --yes -f handbook/compose.yaml`)

	for _, m := range s.Lab.Machines() {
		s.awaitPage(m, "https://blog.example.com", "<h1>The blog</h1>")
		s.awaitPage(m, "https://handbook.example.com", "<h1>The handbook</h1>")
	}
	first := s.Lab.Machines()[0]
	s.awaitPage(first, "http://blog.example.com", "Location: https://blog.example.com/")
	s.awaitPage(first, "https://other.example.com", "404 page not found")

	s.T.Log("the certificates get a standby")
	s.Until("$SKEP volume ls | grep 'router_acme.*failover auto'")

	// This leaves the processors to the next test.
	s.Run("docker service rm router_traefik blog_web handbook_web")
}

// awaitPage requests a URL from a machine until the header or the body has some text.
func (s swarm) awaitPage(m lab.Machine, url, want string) {
	s.T.Helper()
	request := fmt.Sprintf("curl --noproxy '*' --silent --show-error --include --insecure --max-time 10 --connect-to ::%s: %s", m.Addr, url)
	s.Eventually(func() error {
		out, err := s.Try(lab.Hub, request)
		if err != nil {
			return err
		}
		return shellswarm.Check(strings.Contains(out, want), fmt.Sprintf("%s through %s lacks %q:\n%s", url, m.Name, want, out))
	})
}
