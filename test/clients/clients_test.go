//go:build linux

package clients

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

// stepTimeout is the time limit of a step in seconds. It detects hangs and does
// not measure speed.
const stepTimeout = "180"

// client is a program that uses the API of Docker Engine.
type client struct {
	name string
	// needs is a command that builds the client or checks that it is installed.
	needs string
	// conda is the client's program in $CONDA, if it is from conda-forge.
	conda string
	// swarm is set for clients of services: they are skipped for endpoints
	// without a swarm.
	swarm bool
	steps []step
}

// step is a user's action with a client.
type step struct {
	does   string
	run    string // for lab.sh, in testdata
	prints string // a regular expression that the output must match
}

const (
	python  = `/usr/bin/python3`
	ansible = `ansible-playbook -i localhost, -c local -e ansible_python_interpreter=` + python + ` `
	promsd  = `sed "s|DOCKER_HOST|$DOCKER_HOST|" prometheus.yml >"$T/prometheus.yml" && promtool check service-discovery --timeout=5s "$T/prometheus.yml" `
)

var clients = []client{
	{
		name:  "Compose 5",
		needs: linkCompose,
		conda: "bin/docker-compose",
		steps: append(compose("compose"),
			step{"update", `GREETING=two compose up -d && compose exec -T web tiny env`, `GREETING=two\n`},
			step{"keep the volume", `compose exec -T web tiny cat /data/kept`, `one\n`},
			step{"remove", `compose down -v --rmi local`, ``}),
	},
	{
		name:  "docker-compose 1.29",
		needs: `docker-compose version`,
		// It cannot update: it requires an image field that engines omit since
		// version 25.
		steps: append(compose("docker-compose"), step{"remove", `docker-compose down -v --rmi local`, ``}),
	},
	{
		name:  "Ansible",
		needs: `ansible-doc -l community.docker && ` + python + ` -c 'import docker'`,
		steps: []step{
			{"create", ansible + `containers.yml`, `changed=3 .* failed=0`},
			{"run again", ansible + `containers.yml`, `changed=0 .* failed=0`},
			{"list", `sed "s|DOCKER_HOST|$DOCKER_HOST|" containers.docker.yml >"$T/docker.yml" && ansible-inventory -i "$T/docker.yml" --list`, `"shop-web"`},
			{"use the volume", `docker exec shop-web tiny write /data/kept one`, ``},
			{"update", ansible + `-e greeting=two containers.yml`, `changed=1 .* failed=0`},
			{"keep the volume", `docker exec shop-web tiny cat /data/kept`, `one`},
			{"remove", ansible + `containers-absent.yml`, `changed=3 .* failed=0`},
		},
	},
	{
		name:  "Ansible services",
		needs: `ansible-doc -l community.docker && ` + python + ` -c 'import docker, jsondiff, yaml'`,
		swarm: true,
		steps: []step{
			{"create", ansible + `services.yml`, `changed=3 .* failed=0`},
			{"run again", ansible + `services.yml`, `changed=0 .* failed=0`},
			{"update", ansible + `-e greeting=two services.yml`, `changed=2 .* failed=0`},
			{"remove", ansible + `services-absent.yml`, `changed=3 .* failed=0`},
		},
	},
	{
		name:  "docker-py",
		needs: python + ` -c 'import docker'`,
		steps: []step{
			{"create", python + ` sdk.py create`, ``},
			{"list", python + ` sdk.py list`, `^shop-db shop-web\n$`},
			{"look up by name", python + ` sdk.py find`, `^shop-web shop shop-data\n$`},
			{"use", python + ` sdk.py use`, `^inside\n$`},
			{"update", python + ` sdk.py update`, `^shop-shop\n$`},
			{"remove", python + ` sdk.py remove`, ``},
		},
	},
	{
		name:  "docker-py services",
		needs: python + ` -c 'import docker'`,
		swarm: true,
		steps: []step{
			{"create", python + ` sdk.py create_service`, `^shop-api\n$`},
			{"update", python + ` sdk.py update_service`, `^2\n$`},
			{"remove", python + ` sdk.py remove_service`, ``},
		},
	},
	{
		name:  "Testcontainers for Go",
		needs: tool("testcontainers", "github.com/skep/skep/test/clients/testcontainers"),
		steps: []step{
			{"create, find, use and remove", `testcontainers "$IMAGE"`, `inside\n`},
		},
	},
	{
		name:  "Prometheus",
		needs: `promtool --version`,
		steps: []step{
			{"find nothing", promsd + `docker`, `\[\]`},
			{"create", `docker network create shop && docker run -d --name shop-web --network shop -p 8088:80 "$IMAGE" tiny serve`, ``},
			{"find a container, its network and its port", promsd + `docker`,
				`(?s)"__meta_docker_container_name": "/shop-web".*"__meta_docker_network_name": "shop".*"__meta_docker_port_public": "8088"`},
			{"remove", `docker rm -f shop-web && docker network rm shop`, ``},
		},
	},
	{
		name:  "Prometheus services",
		needs: `promtool --version`,
		swarm: true,
		steps: []step{
			{"create", `docker service create --detach=false --no-resolve-image --name shop-api -p 8090:80 "$IMAGE" tiny serve`, ``},
			{"find nodes", promsd + `nodes`, `"__meta_dockerswarm_node_role": "manager"`},
			{"find services", promsd + `services`, `"__meta_dockerswarm_service_name": "shop-api"`},
			{"find tasks", promsd + `tasks`, `"__meta_dockerswarm_task_state": "running"`},
			{"remove", `docker service rm shop-api`, ``},
		},
	},
}

// linkCompose is a command that makes Compose 5 available as compose. The name docker-compose belongs to version 1.29.
const linkCompose = `"$CONDA/bin/docker-compose" version && mkdir -p "$BIN" && ln -sf "$CONDA/bin/docker-compose" "$BIN/compose"`

// tool returns a command that builds one of the module's tools under a separate
// name. Go caches the result.
func tool(name, pkg string) string {
	return `path=$(go tool -n ` + pkg + `) && mkdir -p "$BIN" && ln -sf "$path" "$BIN/` + name + `"`
}

// compose returns the steps that every version of Docker Compose supports; c is
// its command.
func compose(c string) []step {
	return []step{
		{"build and create", `DOCKER_BUILDKIT=0 ` + c + ` up -d --build`, ``},
		{"list", c + ` ps`, `web`},
		{"show images by name", c + ` images`, `shop[-_]web`},
		{"look up by name", c + ` exec -T web tiny write /data/kept one && ` + c + ` exec -T db tiny get http://web/`, `hello from`},
		{"run again", c + ` ps -q | sort >"$T/ids" && ` + c + ` up -d && ` + c + ` ps -q | sort | cmp - "$T/ids"`, ``},
		{"scale", c + ` up -d --scale db=2 && ` + c + ` ps -q db | wc -l`, `2\n$`},
		{"restart", c + ` stop && ` + c + ` start && ` + c + ` exec -T db tiny get http://web/`, `hello from`},
	}
}

// left waits until all objects of a client are removed; their names begin with
// shop. Engines remove the containers of a service some time after the service.
var left = step{"leave nothing", `for i in $(seq 30); do
	docker ps -a --format '{{.Names}}' >"$T/left" && docker volume ls -q >>"$T/left" &&
		docker network ls --format '{{.Name}}' >>"$T/left" && ! grep shop "$T/left" >"$T/shop" && exit
	sleep 1
done; cat "$T/shop"; exit 1`, ``}

func TestClients(t *testing.T) {
	l := useLab(t)
	missing := map[string]string{}
	for _, c := range clients {
		if out, err := l.sh("", c.needs).CombinedOutput(); err != nil {
			missing[c.name] = fmt.Sprintf("%s: %v\n%s", c.needs, err, out)
		}
	}
	for _, d := range endpoints {
		t.Run(d.name, func(t *testing.T) {
			if d.name == plainEngine && testing.Short() {
				t.Skip("left out with -short")
			}
			r := record(t, d.open(t, l))
			for _, c := range clients {
				if c.swarm && !d.swarm {
					continue
				}
				t.Run(c.name, func(t *testing.T) {
					if c.conda != "" {
						needsConda(t, c.conda)
					}
					if why := missing[c.name]; why != "" && os.Getenv("SKEP_TEST_STRICT") == "1" {
						t.Fatal(why)
					} else if why != "" {
						t.Skip(why)
					}
					for _, s := range append(c.steps, left) {
						l.try(t, r, s)
					}
				})
			}
		})
	}
}

// try runs a step. If it fails, the test fails with the recorded requests, but
// continues: later steps give more information, and the last ones clean up.
func (l *lab) try(t *testing.T, r *recorder, s step) {
	t.Helper()
	r.reset()
	cmd := l.sh(r.host, s.run)
	cmd.Dir = "testdata"
	out, err := cmd.CombinedOutput()
	if err == nil && regexp.MustCompile(s.prints).Match(out) {
		return
	}
	t.Errorf("%s: %v, want output like %q:\n%s\nrequests:\n%s", s.does, err, s.prints, out, r)
}

// shellFunctions are available in each command. `on MACHINE COMMAND` runs a program in a machine, or
// on the LAN (hub). `await PATTERN COMMAND` repeats a command until a line of its output matches,
// for about a minute, and prints the last output.
const shellFunctions = `
on() { machine=$1; shift; $LAB exec "$machine" -- "$@"; }
await() {
	pattern=$1; shift; deadline=$(($(date +%s) + 60))
	until output=$("$@" 2>&1); printf '%s\n' "$output" | grep -Eq "$pattern"; do
		if [ "$(date +%s)" -ge $deadline ]; then
			printf '%s\nhas no line like %s\n' "$output" "$pattern" | tail -40 >&2
			return 1
		fi
		sleep 0.5
	done
	printf '%s\n' "$output"
}
`

// sh returns a shell command with DOCKER_HOST set to host, shellFunctions, $IMAGE, $SKEP, $BIN,
// $CONDA and the temporary directory $T.
func (l *lab) sh(host, line string) *exec.Cmd {
	cmd := exec.Command("timeout", stepTimeout, "sh", "-c", shellFunctions+line)
	cmd.Env = append(os.Environ(),
		"SKEP="+l.skep, "LAB="+l.skep+" "+strings.Join(l.args, " "), "CONDA="+conda,
		"DOCKER_HOST="+host, "IMAGE="+image, "BIN="+l.bin, "T="+l.dir, "PATH="+l.bin+":"+os.Getenv("PATH"),
		"DOCKER_CONFIG="+l.dir, "COMPOSE_PROJECT_NAME=shop",
		"ANSIBLE_NOCOLOR=1", "ANSIBLE_LOCALHOST_WARNING=false", "TESTCONTAINERS_RYUK_DISABLED=true",
		// The rest saves processor time. Otherwise, Python loads setuptools to import docker, and
		// Ansible starts several shells for each task.
		"SETUPTOOLS_USE_DISTUTILS=stdlib", "ANSIBLE_PIPELINING=true", "GOMAXPROCS=1")
	return cmd
}
