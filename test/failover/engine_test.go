//go:build linux

package failover_test

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/test/programs"
	"github.com/skep/skep/test/shellswarm"
)

// logServer accepts connections, and reads nothing.
const logServer = "10.99.0.1:5514"

// The shop has its home on n1, and its standby on n2. There, a container of the blog hangs in the engine.
func TestLease_needsNeitherTheEngineNorOtherStacks(t *testing.T) {
	labtest.Skip(t)
	labtest.Program(t, "curl")
	cfg := lab.Config{Images: []string{programs.TinyImage(t, "tiny:1")}, DockerdFlags: append(labtest.NoFirewall(), "--live-restore")}
	s := shellswarm.New(t, cfg, 3)
	s.ScriptEnv = []string{"NO_PROXY=*"}
	s.Form(3)
	s.Manager = "n3"
	logs, err := s.Lab.Listen(t.Context(), netip.MustParseAddrPort(logServer))
	s.Must(err)
	defer logs.Close()
	deployOn(s, "shop", "n1", "n2", `command: [tiny, serve], ports: ["8080:80"], hostname: "{{.Node.Hostname}}"`)
	deployOn(s, "blog", "n2", "n3", `command: [tiny, flood, 1h], logging: {driver: syslog, options: {syslog-address: "tcp://`+logServer+`"}}`)

	t.Log("a container of the blog hangs, and skep restarts beside it")
	s.Run(dockerOf(s.Lab.Machines()[1]) + " ps -q -f name=blog_db >stuck")
	s.Run("docker service update --detach --force blog_db")
	s.Until("timeout 5 " + dockerOf(s.Lab.Machines()[1]) + " inspect $(cat stuck); [ $? = 124 ]")
	s.Daemons["n2"].Stop(t)
	s.Start("n2", s.Exe)
	awaitProtection(s, "shop")

	t.Log("the blog fails over, and its former home learns of that")
	s.Until(dockerOf(s.Lab.Machines()[2]) + " ps -q -f name=blog_db | grep .")
	s.Run("grep 'hangs on its container' n2.log")
	s.Until("$SKEP doctor >report; grep 'switched to its standby on n3' report && ! grep 'hangs on its container' report")

	t.Log("the engine of the shop is away for longer than the lease, and skep restarts meanwhile")
	onHome := dockerOf(s.Lab.Machines()[0])
	pid := s.Run(onHome + " inspect -f '{{.State.Pid}}' $(" + onHome + " ps -q -f name=shop_db)")
	s.Must(s.Lab.Kill(t.Context(), "n1"))
	s.Daemons["n1"].Stop(t)
	s.Daemons["n1"].Start(t) // s.Start would wait for the engine
	time.Sleep(shortestLease + 2*time.Second)
	s.Until("curl -sS -m 2 http://10.99.0.13:8080/ >answer")
	s.Run("grep n1 answer")

	t.Log("the shop's container dies too")
	s.In("n1", "kill -KILL "+strings.TrimSpace(pid))
	s.Until("curl -sS -m 2 http://10.99.0.13:8080/ | grep n2")
	s.Run("grep 'A task with an automatic failover does not run' n1.log")
}

func dockerOf(m lab.Machine) string { return "docker -H " + m.Host() }

// deployOn deploys a stack with the shortest lease. keys are those of its service db.
func deployOn(s *shellswarm.Swarm, stack, home, standby, keys string) {
	const file = `x-skep: {standby: 1s, failover: %s}
services:
  db:
    {image: "tiny:1", pull_policy: never, volumes: ["data:/data"], stop_grace_period: 1s, %s,
     deploy: {placement: {constraints: [node.labels.%s==yes]}}}
volumes: {data: }
`
	s.T.Helper()
	s.Must(os.WriteFile(filepath.Join(s.Dir, stack+".yaml"), fmt.Appendf(nil, file, shortestLease, keys, stack), 0o600))
	s.Run(fmt.Sprintf("docker node update --label-add %s=yes %s", stack, home))
	s.Run(fmt.Sprintf("docker node update --label-add %s=yes --availability pause %s", stack, standby))
	s.Run(fmt.Sprintf("$SKEP deploy --yes -f %[1]s.yaml %[1]s", stack))
	s.Run("docker node update --availability active " + standby)
	awaitProtection(s, stack)
}

func awaitProtection(s *shellswarm.Swarm, stack string) {
	s.T.Helper()
	s.Until("$SKEP status | grep '^" + stack + " .*back in [0-9]*s'")
}
