package engineproxy_test

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skep/skep/internal/lab/labtest"
)

// Tests the output of every installed version of the Docker CLI.
func TestProxy_worksWithDockerCLI(t *testing.T) {
	clis := labtest.CLIs()
	if len(clis) == 0 {
		t.Skip("the Docker CLI is not installed")
	}
	dir := t.TempDir()
	file := filepath.Join(dir, "payload")
	if err := os.WriteFile(file, []byte("pw"), 0o600); err != nil {
		t.Fatal(err)
	}
	const noManager = `This node is not a swarm manager. Use "docker swarm init" or "docker swarm join" to connect this node to swarm and try again.`
	for _, cli := range clis {
		t.Run(cli.Version, func(t *testing.T) {
			s := open(t, func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Api-Version", "1.51") // new versions of the CLI reject old engines
				engine(w, r)
			})
			for _, c := range []struct {
				command string
				fails   bool
				says    []string
			}{
				{"node ls", true, []string{noManager}},
				{"service ls", true, []string{noManager}},
				{"swarm leave", true, []string{"This node is not part of a swarm"}},
				{"swarm init --advertise-addr 10.210.0.11", false, []string{"Swarm initialized: current node (m48ojv6mwhddivm3ufh60q4lf) is now a manager.", "docker swarm join --token SWMTKN-1-", "10.210.0.11:2377"}},
				{"swarm init", true, []string{"This node is already part of a swarm."}},
				{"info", false, []string{"Swarm: active", "Is Manager: true", "Heartbeat Period: 5 seconds", "Expiry Duration: 3 months"}},
				{"swarm join-token worker", false, []string{"docker swarm join --token SWMTKN-1-"}},
				{"swarm join-token --rotate -q manager", false, []string{"SWMTKN-1-"}},
				{"swarm unlock-key", true, []string{"no unlock key is set"}},
				{"swarm update --task-history-limit 3 --dispatcher-heartbeat 4s", false, []string{"Swarm updated."}},
				{"swarm update --autolock=true", false, []string{"SWMKEY-1-"}},
				{"swarm update --cert-expiry 1m", true, []string{"minimum certificate expiry time is: 1h0m0s"}},
				{"swarm ca", false, []string{"-----BEGIN CERTIFICATE-----"}},
				{"node ls", false, []string{"m48ojv6mwhddivm3ufh60q4lf *", "Ready", "Active", "Leader"}},
				{"node inspect self --pretty", false, []string{"10.210.0.11:2377", "Reachable"}},
				{"node update --label-add zone=a --availability drain n1", false, []string{"n1"}},
				{"node promote n1", false, []string{"is already a manager"}},
				{"node demote n1", true, []string{"attempting to demote the last manager of the swarm"}},
				{"node ps self", false, []string{"DESIRED STATE"}},
				{"secret create -l k=v sec1 " + file, false, nil},
				{"secret create sec1 " + file, true, []string{"secret sec1 already exists"}},
				{"secret ls --filter label=k", false, []string{"sec1"}},
				{"secret inspect --pretty sec1", false, []string{"k=v"}},
				{"secret rm sec1", false, []string{"sec1"}},
				{"config create cfg1 " + file, false, nil},
				{"config inspect --pretty cfg1", false, []string{"pw"}},
				{"config rm nope", true, []string{"nope"}},
				{"service ls", false, []string{"REPLICAS"}},
				{"service logs web", true, []string{"no such task or service: web"}},
				{"stack ls", false, []string{"SERVICES"}},
				{"network ls --filter scope=swarm", false, []string{"ingress"}},
				{"network create -d overlay --attachable --subnet 10.9.0.0/24 --gateway 10.9.0.1 --ip-range 10.9.0.128/25 --opt encrypted --label a=b x", false, nil},
				{"network create -d overlay x", true, []string{"network with name x already exists"}},
				{"network inspect --verbose x", false, []string{`"Subnet": "10.9.0.0/24"`, `"Attachable": true`}},
				{"network prune -f", false, []string{"Deleted Networks:", "x"}},
				{"network rm ingress", false, []string{"ingress"}},
				{"service create -d --name web busybox", false, nil},
				{"swarm leave --force", false, []string{"Node left the swarm."}},
			} {
				cmd := exec.CommandContext(t.Context(), cli.Path, strings.Fields(c.command)...)
				cmd.Env = append(os.Environ(), "DOCKER_HOST=tcp://"+s.addr, "DOCKER_CONFIG="+dir, "DOCKER_API_VERSION=", "DOCKER_CONTEXT=", "DOCKER_TLS_VERIFY=")
				out, err := cmd.CombinedOutput()
				if (err != nil) != c.fails {
					t.Errorf("docker %s: %v\n%s", c.command, err, out)
				}
				for _, sentence := range c.says {
					if !strings.Contains(string(out), sentence) {
						t.Errorf("the output of docker %s lacks %q:\n%s", c.command, sentence, out)
					}
				}
			}
		})
	}
}
