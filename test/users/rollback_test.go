//go:build linux

package users_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/skep/skep/test/users/usertest"
)

func (s *swarm) testRollback(t *testing.T, ci *usertest.User) {
	grant := []string{"--role", "deployer", "--stack", "wiki"}
	wiki := s.n1.admin.Add(t, "wiki", append(grant, "--ports", "8100")...)
	defer s.n1.user(t, "rm", "wiki")
	deploy := func(keys string) []string {
		file := filepath.Join(t.TempDir(), "compose.yaml")
		must(t, os.WriteFile(file, []byte("services: {web: {image: '"+image+"', scale: 0, "+keys+"}}"), 0o644))
		return []string{"deploy", "--file", file, "wiki"}
	}
	for _, keys := range []string{"cap_add: [SYS_ADMIN]", "user: '1'"} {
		out, err := exec.CommandContext(t.Context(), s.Exe, append(deploy(keys), "--host", s.n1.admin.Host)...).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	for _, keys := range []string{"ports: ['8100:80']", "user: '2'"} {
		_, err := wiki.Skep(deploy(keys)...)
		must(t, err)
	}
	_, err := wiki.Skep("rollback", "--to", "1", "wiki")
	mustFail(t, err, "SYS_ADMIN")

	wiki = s.n1.admin.Add(t, "wiki", append(grant, "--replace")...)
	_, err = wiki.Skep("rollback", "wiki")
	mustFail(t, err, "8100")
	_, err = wiki.Skep("rollback", "--to", "2", "wiki")
	must(t, err)
	out, err := wiki.Skep("history", "wiki")
	if err != nil || !regexp.MustCompile(`(?m)^5 .* wiki +ok +back to deploy 2$`).MatchString(out) {
		t.Errorf("got %v:\n%s", err, out)
	}
	_, err = ci.Skep("history", "wiki")
	mustFail(t, err, "there is no stack wiki")
}
