//go:build linux

package snapshots_test

import (
	"encoding/json"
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
	"syscall"
	"testing"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/swarm/model/snapshot"
	"github.com/skep/skep/test/programs"
	"github.com/skep/skep/test/shellswarm"
	"github.com/skep/skep/test/users/usertest"
)

// rarely is a schedule that is never due in a test, whatever the time of day.
const rarely = "--schedule '@every 24h'"

// swarm has three managers. Its hub has the storage, and a web server that is also a webhook.
type swarm struct {
	*shellswarm.Swarm
	hub    string
	server *labtest.Process
	// shown has the output of all snapshot commands.
	shown string

	mu       sync.Mutex // guards messages
	messages string
}

func newMachines(t *testing.T, st storage, subnet string, images ...string) *swarm {
	cfg := lab.Config{Subnet: netip.MustParsePrefix(subnet), Images: images}
	s := &swarm{Swarm: shellswarm.New(t, cfg, 3), hub: cfg.Subnet.Addr().Next().String()}
	s.DaemonEnv = []string{"PATH=" + s.Dir + "/bin:" + os.Getenv("PATH"), "HOME=" + s.Dir}
	s.DaemonFlags = []string{usertest.ListenFlag}
	s.ScriptEnv = []string{"NO_PROXY=*", "RESTIC_PASSWORD=" + password, "RESTIC=" + st.restic + " --quiet --no-cache --no-lock"}
	s.Run("mkdir bin && ln -s " + st.restic + " bin")
	s.Must(os.CopyFS(s.Dir, os.DirFS("testdata")))
	s.Serve(s.hub, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.messages += strings.ReplaceAll(string(body), `\n`, "\n") + "\n"
	}))
	st.serve(s)
	return s
}

// newProduction returns a swarm with release 1 of the shop on n2, and the blog on n3. Their rows are "saved".
func newProduction(t *testing.T, st storage) *swarm {
	labtest.Skip(t)
	s := newMachines(t, st, "10.99.0.0/24", programs.TinyImage(t, "tiny:1"))
	s.Form(3)
	s.In("n2", "cp -r shop /srv")
	s.deployShop("1", "")
	s.Run("cd blog && $SKEP deploy")
	s.write("shop", "saved", "named", "anonymous", "path", "cache")
	s.write("blog", "saved", "named")
	return s
}

func (s *swarm) deployShop(release, env string) {
	s.T.Helper()
	s.In("n2", fmt.Sprintf("cd /srv/shop && RELEASE=%s TOKEN=token-%[1]s %s $SKEP deploy", release, env))
}

// snapshot runs a subcommand on a manager, and refused one that must fail.
func (s *swarm) snapshot(manager, args string) string {
	s.T.Helper()
	return s.record(s.command(manager, args))
}

func (s *swarm) refused(manager, args string) string {
	s.T.Helper()
	return s.record("! " + s.command(manager, args))
}

func (s *swarm) command(manager, args string) string {
	return "$SKEP snapshot " + args + " -H " + s.Host(manager)
}

func (s *swarm) record(script string) string {
	s.T.Helper()
	out := s.Run(script)
	s.T.Logf("%s\n%s", script, out)
	s.shown += out
	return out
}

// interrupt runs a subcommand, and kills the manager's daemon once a script succeeds on its machine.
func (s *swarm) interrupt(manager, args, when string) {
	s.T.Helper()
	result := make(chan error, 1)
	go func() {
		_, err := s.Try(lab.Hub, s.command(manager, args))
		result <- err
	}()
	s.Eventually(func() error {
		if len(result) > 0 {
			s.T.Fatalf("%s has ended too early: %v", args, <-result)
		}
		_, err := s.Try(manager, when)
		return err
	})
	pid, err := labtest.ServerOf(filepath.Join(s.Dir, manager+".sock"))
	s.Must(err)
	s.Must(syscall.Kill(pid, syscall.SIGKILL))
	<-s.Daemons[manager].Done()
	err = <-result
	s.T.Log(err)
	s.Must(shellswarm.Check(err != nil, "the interrupted command has succeeded"))
}

// awaitNodes waits until each manager knows a leader, and reaches the tasks of some stacks.
func (s *swarm) awaitNodes(stacks ...string) {
	s.T.Helper()
	for _, m := range s.Lab.Machines() {
		docker := "docker -H " + s.Host(m.Name)
		s.Until("[ $(" + docker + " node ls | grep -cE 'Ready.*(Leader|Reachable)') = 3 ]")
		for _, stack := range stacks {
			s.Until(docker + " exec " + stack + "_web.1 tiny echo")
		}
	}
}

// listed returns the IDs of the snapshots by stack, the oldest first.
func (s *swarm) listed() map[string][]string {
	s.T.Helper()
	var all []snapshot.Summary
	s.Must(json.Unmarshal([]byte(s.Run(s.command("n2", "ls --json"))), &all))
	ids := map[string][]string{}
	for _, one := range all {
		ids[one.Stack] = append(ids[one.Stack], one.ID)
	}
	return ids
}

func (s *swarm) wantListed(stack string, want []string) {
	s.T.Helper()
	if got := s.listed()[stack]; !slices.Equal(got, want) {
		s.T.Fatalf("%s has the snapshots %v, want %v", stack, got, want)
	}
}

func (s *swarm) awaitOverview(ok func(snapshot.Overview) bool) (o snapshot.Overview) {
	s.T.Helper()
	s.Eventually(func() error {
		o = snapshot.Overview{}
		err := labtest.Get(s.Host(s.Manager), snapshot.Path, &o)
		return shellswarm.Check(err == nil && ok(o), fmt.Sprintf("%+v, %v", o, err))
	})
	return o
}

// tiny returns a script that runs a command in a stack's task.
func tiny(stack, args string) string { return "docker exec " + stack + "_web.1 tiny " + args }

// write puts MOUNT-VALUE into the file row of some mounts.
func (s *swarm) write(stack, value string, mounts ...string) {
	s.T.Helper()
	for _, mount := range mounts {
		s.Run(tiny(stack, "write /"+mount+"/row "+mount+"-"+value))
	}
}

// grow adds 32 MB that do not compress to the named volume of a stack.
func (s *swarm) grow(stack string) {
	s.T.Helper()
	s.Run("head -c 32M /dev/urandom >large && docker cp large " + stack + "_web.1:/named/")
}

// wantShop checks that the shop or its rehearsal has the saved rows, and a release.
func (s *swarm) wantShop(stack, release string) {
	s.T.Helper()
	s.want(s.Run(tiny(stack, "env")), "RELEASE="+release)
	s.want(s.Run(tiny(stack, "cat /named/row /anonymous/row /path/row /run/secrets/token /settings")),
		"named-saved", "anonymous-saved", "path-saved", "token-"+release, "settings-"+release)
}

// olderRows returns the rows in the older copies on the shop's home.
func (s *swarm) olderRows() string {
	s.T.Helper()
	return s.In("n2", "find /srv/shop $(DOCKER_HOST= docker info -f {{.DockerRootDir}})/volumes -path '*.older-*/row' -exec cat {} +")
}

func (s *swarm) want(text string, patterns ...string) {
	s.T.Helper()
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(text) {
			s.T.Errorf("%q is missing in:\n%s", pattern, text)
		}
	}
}

func (s *swarm) wantNo(text, pattern string) {
	s.T.Helper()
	if lines := regexp.MustCompile(".*("+pattern+").*").FindAllString(text, -1); lines != nil {
		s.T.Errorf("%q is in:\n%s", pattern, strings.Join(lines, "\n"))
	}
}

// received returns what the webhook has got.
func (s *swarm) received() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.messages
}
