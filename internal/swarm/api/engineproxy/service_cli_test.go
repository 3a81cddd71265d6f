package engineproxy_test

import (
	"encoding/json"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/skep/skep/internal/lab/labtest"
)

// dockerCLI runs Docker CLI commands against a swarm whose manager runs no tasks.
type dockerCLI struct {
	*testing.T
	proxy *testProxy
	cli   labtest.CLI
	dir   string // for the CLI's configuration and files to upload
}

// withDockerCLIs runs a test once for each installed version of the Docker CLI, in a swarm
// with two networks, a secret and a config.
func withDockerCLIs(t *testing.T, test func(dockerCLI)) {
	clis := labtest.CLIs()
	if len(clis) == 0 {
		t.Skip("the Docker CLI is not installed")
	}
	for _, cli := range clis {
		t.Run(cli.Version, func(t *testing.T) {
			term := dockerCLI{T: t, cli: cli, dir: t.TempDir(), proxy: open(t, func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Api-Version", "1.51") // new versions of the CLI reject old engines
				engine(w, r)
			})}
			term.proxy.initSwarm()
			for name, text := range map[string]string{"payload": "pw", "env": "FROM=file\n"} {
				if err := os.WriteFile(term.file(name), []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			for _, object := range [][2]string{
				{"/networks/create", `{"Name":"ov1","Driver":"overlay"}`}, {"/networks/create", `{"Name":"ov2","Driver":"overlay"}`},
				{"/secrets/create", `{"Name":"sec1","Data":"cHc="}`}, {"/configs/create", `{"Name":"cfg1","Data":"cHc="}`},
			} {
				if status, answer := term.proxy.call("POST", object[0], object[1]); status != http.StatusCreated {
					t.Fatal(answer)
				}
			}
			test(term)
		})
	}
}

func (t dockerCLI) file(name string) string { return filepath.Join(t.dir, name) }

func (t dockerCLI) try(command string) (string, error) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), t.cli.Path, strings.Fields(command)...)
	cmd.Env = append(os.Environ(), "DOCKER_HOST=tcp://"+t.proxy.addr, "DOCKER_CONFIG="+t.dir, "DOCKER_API_VERSION=", "DOCKER_CONTEXT=", "DOCKER_TLS_VERIFY=")
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// docker runs a command that must succeed.
func (t dockerCLI) docker(command string) string {
	t.Helper()
	out, err := t.try(command)
	if err != nil {
		t.Fatalf("docker %s: %v\n%s", command, err, out)
	}
	return out
}

// isAtLeast reports whether the CLI's major version is at least major, and so has the flags
// added in it.
func (t dockerCLI) isAtLeast(major string) bool {
	return len(t.cli.Version) > 0 && t.cli.Version[:2] >= major
}

// inspect returns a service as docker service inspect prints it.
func (t dockerCLI) inspect(service string) map[string]any {
	t.Helper()
	return t.inspectAll([]string{service})[0]
}

func (t dockerCLI) inspectAll(services []string) []map[string]any {
	t.Helper()
	var all []map[string]any
	if err := json.Unmarshal([]byte(t.docker("service inspect "+strings.Join(services, " "))), &all); err != nil || len(all) != len(services) {
		t.Fatalf("%v, %d services", err, len(all))
	}
	return all
}

// pretty returns the output of docker service inspect --pretty for each service.
func (t dockerCLI) pretty(services []string) []string {
	t.Helper()
	all := strings.Split(t.docker("service inspect --pretty "+strings.Join(services, " ")), "\nID:")[1:]
	if len(all) != len(services) {
		t.Fatalf("docker service inspect --pretty printed %d services, want %d", len(all), len(services))
	}
	return all
}

// shows compares fields of a service with the wanted values, by path.
func (t dockerCLI) shows(service map[string]any, wants map[string]string) {
	t.Helper()
	for path, want := range wants {
		part := at(service, path)
		var wanted any
		if err := json.Unmarshal([]byte(want), &wanted); err != nil {
			t.Fatalf("%s: %v", want, err)
		}
		if !reflect.DeepEqual(part, wanted) {
			got, _ := json.Marshal(part)
			t.Errorf("%s is %s\nwant %s", path, got, want)
		}
	}
}

// at returns the value at a path such as Spec.Name.
func at(object any, path string) any {
	for name := range strings.SplitSeq(path, ".") {
		parent, _ := object.(map[string]any)
		object = parent[name]
	}
	return object
}

func TestServiceCreate_appliesEachFlag(t *testing.T) {
	const container, task = "Spec.TaskTemplate.ContainerSpec.", "Spec.TaskTemplate."
	withDockerCLIs(t, func(t dockerCLI) {
		near, far := t.networks() // sorted by ID, as the CLI does
		type service struct {
			name, flags, since string
			shows              map[string]string
			pretty             []string
		}
		services := slices.DeleteFunc([]service{
			{name: "process", flags: "-l a=b --container-label c=d --hostname h-{{.Task.Slot}} -e A=1 --env-file " + t.file("env") +
				" -u 1000:1000 -w /work --group 44 --entrypoint /bin/sh -t --init --read-only --stop-signal SIGINT --stop-grace-period 3s --isolation default",
				shows: map[string]string{
					"Spec.Labels": `{"a":"b"}`, container + "Labels": `{"c":"d"}`, container + "Hostname": `"h-{{.Task.Slot}}"`, container + "Env": `["FROM=file","A=1"]`,
					container + "User": `"1000:1000"`, container + "Dir": `"/work"`, container + "Groups": `["44"]`, container + "Command": `["/bin/sh"]`, container + "Args": `["sleep","9"]`,
					container + "TTY": `true`, container + "Init": `true`, container + "ReadOnly": `true`, container + "StopSignal": `"SIGINT"`, container + "StopGracePeriod": `3000000000`,
					container + "Isolation": `"default"`, container + "Image": `"busybox:latest"`,
				}, pretty: []string{"process", "a=b", "busybox:latest", "sleep 9", "/work", "1000:1000"}},
			{name: "host", flags: "--cap-add NET_ADMIN --cap-drop ALL --sysctl net.core.somaxconn=9 --ulimit nofile=10:20 --dns 8.8.8.8 --dns-search ex.org --dns-option ndots:2" +
				" --host db:10.0.0.9 --log-driver json-file --log-opt max-size=1m --limit-pids 5",
				shows: map[string]string{
					container + "CapabilityAdd": `["CAP_NET_ADMIN"]`, container + "CapabilityDrop": `["ALL"]`, container + "Sysctls": `{"net.core.somaxconn":"9"}`,
					container + "Ulimits": `[{"Name":"nofile","Soft":10,"Hard":20}]`, container + "DNSConfig": `{"Nameservers":["8.8.8.8"],"Search":["ex.org"],"Options":["ndots:2"]}`,
					container + "Hosts": `["10.0.0.9 db"]`, task + "LogDriver": `{"Name":"json-file","Options":{"max-size":"1m"}}`, task + "Resources.Limits.Pids": `5`,
				}, pretty: []string{"json-file", "net.core.somaxconn: 9", "nofile: 10:20", "CAP_NET_ADMIN"}},
			{name: "credentials", flags: "--credential-spec file://c.json", shows: map[string]string{container + "Privileges.CredentialSpec.File": `"c.json"`}},
			{name: "oom", since: "28", flags: "--oom-score-adj 100 --health-cmd true --health-start-interval 2s", shows: map[string]string{
				container + "OomScoreAdj": `100`, container + "Healthcheck.StartInterval": `2000000000`}},
			{name: "resources", flags: "--limit-cpu 0.5 --limit-memory 64M --reserve-cpu 0.25 --reserve-memory 32M --generic-resource gpu=2",
				shows: map[string]string{task + "Resources": `{"Limits":{"NanoCPUs":500000000,"MemoryBytes":67108864},
					"Reservations":{"NanoCPUs":250000000,"MemoryBytes":33554432,"GenericResources":[{"DiscreteResourceSpec":{"Kind":"gpu","Value":2}}]}}`},
				pretty: []string{"64MiB", "32MiB", "0.5", "0.25"}},
			{name: "placement", flags: "--constraint node.role==manager --placement-pref spread=node.labels.dc --replicas 4 --replicas-max-per-node 2",
				shows:  map[string]string{"Spec.Mode": `{"Replicated":{"Replicas":4}}`, task + "Placement": `{"Constraints":["node.role==manager"],"Preferences":[{"Spread":{"SpreadDescriptor":"node.labels.dc"}}],"MaxReplicas":2}`},
				pretty: []string{"Replicated", "node.role==manager", "Max Replicas Per Node:"}},
			{name: "restart", flags: "--restart-condition on-failure --restart-delay 2s --restart-max-attempts 3 --restart-window 1m",
				shows: map[string]string{task + "RestartPolicy": `{"Condition":"on-failure","Delay":2000000000,"MaxAttempts":3,"Window":60000000000}`}},
			{name: "changes", flags: "--update-parallelism 2 --update-delay 1s --update-monitor 9s --update-failure-action rollback --update-max-failure-ratio 0.5 --update-order start-first" +
				" --rollback-parallelism 0 --rollback-delay 2s --rollback-monitor 8s --rollback-failure-action continue --rollback-max-failure-ratio 0.25 --rollback-order start-first",
				shows: map[string]string{
					"Spec.UpdateConfig":   `{"Parallelism":2,"Delay":1000000000,"FailureAction":"rollback","Monitor":9000000000,"MaxFailureRatio":0.5,"Order":"start-first"}`,
					"Spec.RollbackConfig": `{"Parallelism":0,"Delay":2000000000,"FailureAction":"continue","Monitor":8000000000,"MaxFailureRatio":0.25,"Order":"start-first"}`,
				}, pretty: []string{"UpdateConfig:", "On failure:", "rollback", "Max failure ratio:", "start-first", "RollbackConfig:"}},
			{name: "health", flags: "--health-cmd true --health-interval 5s --health-timeout 1s --health-retries 3 --health-start-period 7s",
				shows: map[string]string{container + "Healthcheck": `{"Test":["CMD-SHELL","true"],"Interval":5000000000,"Timeout":1000000000,"StartPeriod":7000000000,"Retries":3}`}},
			{name: "unhealthy", flags: "--no-healthcheck", shows: map[string]string{container + "Healthcheck": `{"Test":["NONE"]}`}},
			{name: "network", flags: "--network " + near.name + " --network name=" + far.name + ",alias=db --endpoint-mode vip -p 8080:80 --publish published=9000,target=90,protocol=udp,mode=host",
				shows: map[string]string{
					task + "Networks": `[{"Target":"` + near.id + `"},{"Target":"` + far.id + `","Aliases":["db"]}]`,
					"Spec.EndpointSpec": `{"Mode":"vip","Ports":[{"Protocol":"tcp","TargetPort":80,"PublishedPort":8080,"PublishMode":"ingress"},
						{"Protocol":"udp","TargetPort":90,"PublishedPort":9000,"PublishMode":"host"}]}`,
				}, pretty: []string{"Networks: " + near.name + " " + far.name}},
			{name: "mounts", flags: "--mount type=bind,source=/a,target=/b,readonly,bind-propagation=rslave --mount type=volume,source=v,target=/v,volume-label=a=b,volume-nocopy --mount type=tmpfs,target=/t,tmpfs-size=1m,tmpfs-mode=700",
				shows: map[string]string{container + "Mounts": `[{"Type":"bind","Source":"/a","Target":"/b","ReadOnly":true,"BindOptions":{"Propagation":"rslave"}},
					{"Type":"volume","Source":"v","Target":"/v","VolumeOptions":{"NoCopy":true,"Labels":{"a":"b"},"DriverConfig":{}}},
					{"Type":"tmpfs","Target":"/t","TmpfsOptions":{"SizeBytes":1048576,"Mode":448}}]`},
				pretty: []string{"Mounts:", "Target:"}},
			{name: "files", flags: "--secret sec1 --config cfg1", shows: map[string]string{container + "Secrets": `[` + t.secret(`{"Name":"sec1","UID":"0","GID":"0","Mode":292}`) + `]`},
				pretty: []string{"Target:", "cfg1", "sec1"}},
			{name: "owned", flags: "--secret source=sec1,target=/abs,uid=1,gid=2,mode=0400", shows: map[string]string{container + "Secrets": `[` + t.secret(`{"Name":"/abs","UID":"1","GID":"2","Mode":256}`) + `]`}},
			{name: "everywhere", flags: "--mode global --endpoint-mode dnsrr --publish mode=host,target=80", shows: map[string]string{"Spec.Mode": `{"Global":{}}`, "Spec.EndpointSpec.Mode": `"dnsrr"`}, pretty: []string{"Global", "dnsrr"}},
			{name: "job", flags: "--mode replicated-job --replicas 5 --max-concurrent 2", shows: map[string]string{"Spec.Mode": `{"ReplicatedJob":{"MaxConcurrent":2,"TotalCompletions":5}}`, "JobStatus.JobIteration": `{}`}},
			{name: "sweep", flags: "--mode global-job", shows: map[string]string{"Spec.Mode": `{"GlobalJob":{}}`}},
			{name: "onhost", flags: "--network host", shows: nil, pretty: []string{"host"}},
		}, func(s service) bool { return !t.isAtLeast(s.since) })
		var names []string
		for _, s := range services {
			t.docker("service create -d --no-resolve-image --name " + s.name + " " + s.flags + " busybox:latest sleep 9")
			names = append(names, s.name)
		}
		inspected, pretty := t.inspectAll(names), t.pretty(names)
		for i, s := range services {
			t.shows(inspected[i], s.shows)
			for _, part := range s.pretty {
				if !strings.Contains(pretty[i], part) {
					t.Errorf("%s: docker service inspect --pretty lacks %q:\n%s", s.name, part, pretty[i])
				}
			}
		}
	})
}

type network struct{ id, name string }

// networks returns the two networks of the swarm, sorted by ID.
func (t dockerCLI) networks() (network, network) {
	t.Helper()
	all := strings.Fields(t.docker("network inspect --format {{.Id}} ov1 ov2"))
	if all[0] > all[1] {
		return network{all[1], "ov2"}, network{all[0], "ov1"}
	}
	return network{all[0], "ov1"}, network{all[1], "ov2"}
}

// secret returns the reference that mounts the secret as a file.
func (t dockerCLI) secret(file string) string {
	t.Helper()
	return `{"File":` + file + `,"SecretID":"` + strings.TrimSpace(t.docker("secret inspect --format {{.ID}} sec1")) + `","SecretName":"sec1"}`
}

func TestServiceUpdate_addsAndRemoves(t *testing.T) {
	const container, task = "Spec.TaskTemplate.ContainerSpec.", "Spec.TaskTemplate."
	withDockerCLIs(t, func(t dockerCLI) {
		t.docker("service create -d --no-resolve-image --name web -l old=1 --network ov1 busybox:latest sleep 9")
		before := t.inspect("web")
		_, far := t.networks()
		t.docker("service update -d --label-add a=b --container-label-add c=d --env-add A=1 --group-add 44 --host-add db:10.0.0.9" +
			" --dns-add 8.8.8.8 --dns-option-add ndots:2 --dns-search-add ex.org --sysctl-add net.core.somaxconn=9 --ulimit-add nofile=10:20" +
			" --constraint-add node.role==manager --placement-pref-add spread=node.labels.dc --generic-resource-add gpu=2" +
			" --mount-add type=volume,source=v,target=/v --publish-add 8080:80 --network-add ov2 --secret-add sec1 --config-add cfg1 web")
		added := t.inspect("web")
		t.shows(added, map[string]string{
			"Spec.Labels": `{"old":"1","a":"b"}`, container + "Labels": `{"c":"d"}`, container + "Env": `["A=1"]`, container + "Groups": `["44"]`,
			container + "Hosts":     `["10.0.0.9 db"]`,
			container + "DNSConfig": `{"Nameservers":["8.8.8.8"],"Search":["ex.org"],"Options":["ndots:2"]}`,
			container + "Sysctls":   `{"net.core.somaxconn":"9"}`, container + "Ulimits": `[{"Name":"nofile","Soft":10,"Hard":20}]`,
			task + "Placement.Constraints":  `["node.role==manager"]`,
			task + "Placement.Preferences":  `[{"Spread":{"SpreadDescriptor":"node.labels.dc"}}]`,
			task + "Resources.Reservations": `{"GenericResources":[{"DiscreteResourceSpec":{"Kind":"gpu","Value":2}}]}`,
			container + "Mounts":            `[{"Type":"volume","Source":"v","Target":"/v"}]`,
			"Spec.EndpointSpec.Ports":       `[{"Protocol":"tcp","TargetPort":80,"PublishedPort":8080,"PublishMode":"ingress"}]`,
			container + "Secrets":           `[` + t.secret(`{"Name":"sec1","UID":"0","GID":"0","Mode":292}`) + `]`,
			"PreviousSpec.Labels":           `{"old":"1"}`,
		})
		if networks, _ := json.Marshal(at(added, task+"Networks")); !strings.Contains(string(networks), far.id) {
			t.Errorf("the service has the networks %s, want one with the ID %s", networks, far.id)
		}
		t.docker("service update -d --label-rm a --container-label-rm c --env-rm A --group-rm 44 --host-rm db:10.0.0.9" +
			" --dns-rm 8.8.8.8 --dns-option-rm ndots:2 --dns-search-rm ex.org --sysctl-rm net.core.somaxconn --ulimit-rm nofile" +
			" --constraint-rm node.role==manager --placement-pref-rm spread=node.labels.dc --generic-resource-rm gpu" +
			" --mount-rm /v --publish-rm 80 --network-rm ov2 --secret-rm sec1 --config-rm cfg1 web")
		if now, was := withoutEmptyValues(t.inspect("web")["Spec"]), withoutEmptyValues(before["Spec"]); !reflect.DeepEqual(now, was) {
			t.Errorf("removing all additions resulted in\n%v\nwant\n%v", now, was)
		}
	})
}

func TestServiceUpdate_appliesAndRollsBack(t *testing.T) {
	const image, replicas = "Spec.TaskTemplate.ContainerSpec.Image", "Spec.Mode.Replicated.Replicas"
	withDockerCLIs(t, func(t dockerCLI) {
		// The digest cannot be resolved. That causes a warning, but no error.
		if out := t.docker("service create -d -q --with-registry-auth --name web busybox:1 sleep 9"); !strings.Contains(out, "busybox:1") {
			t.Errorf("the warning about the unresolved digest is missing:\n%s", out)
		}
		t.docker("service update -d --no-resolve-image --image busybox:2 --args true --replicas 3 --force web")
		t.shows(t.inspect("web"), map[string]string{image: `"busybox:2"`, replicas: `3`, "Spec.TaskTemplate.ForceUpdate": `1`, "Spec.TaskTemplate.ContainerSpec.Args": `["true"]`})
		t.docker("service rollback -d web")
		t.shows(t.inspect("web"), map[string]string{image: `"busybox:1"`, replicas: `1`, "UpdateStatus.State": `"rollback_started"`})
		t.docker("service update --rollback -d web")
		t.shows(t.inspect("web"), map[string]string{image: `"busybox:2"`, replicas: `3`})
		t.docker("service scale -d web=5")
		t.shows(t.inspect("web"), map[string]string{replicas: `5`})
		if out := t.docker("service ls"); !strings.Contains(out, "0/5") {
			t.Errorf("docker service ls: want 0/5 replicas, got\n%s", out)
		}
		t.docker("service rm web")
	})
}

func TestServices_returnErrorsToTheDockerCLI(t *testing.T) {
	withDockerCLIs(t, func(t dockerCLI) {
		const create = "service create -d --no-resolve-image --name "
		t.docker(create + "web -p 8080:80 busybox:latest")
		for command, sentence := range map[string]string{
			create + "web busybox":                                        "name conflicts with an existing object: service web already exists",
			create + "a.b busybox":                                        "name must be valid as a DNS name component",
			create + "a --limit-memory 1M busybox":                        "invalid memory value 1048576: Must be at least 4MiB",
			create + "a -p 8080:90 busybox":                               "port '8080' is already in use by service 'web'",
			create + "a --endpoint-mode dnsrr -p 81:80 busybox":           "EndpointSpec: port published with ingress mode can't be used with dnsrr mode",
			create + "a --network nope busybox":                           "nope",
			create + "a --secret nope busybox":                            "secret not found: nope",
			create + "a -e X={{.Task.Slo}} busybox":                       "there is no .Task.Slo",
			create + "a --constraint node.rule==manager busybox":          "node.rule",
			create + "a --label skep.strategy=random busybox":             "label skep.strategy: want spread or binpack",
			create + "a --update-max-failure-ratio 2 busybox":             "update-maxfailureratio cannot be less than 0 or bigger than 1",
			create + "a --mode global-job --update-parallelism 2 busybox": "update and rollback configuration is not supported for jobs",
			"secret rm sec2":                                              "sec2",
			"service rollback web":                                        "does not have a previous spec",
			"service update --limit-cpu 0.0001 web":                       "invalid cpu value 0.0001: Must be at least 0.001",
			"service rm nope":                                             "nope",
		} {
			if out, err := t.try(command); err == nil || !strings.Contains(out, sentence) {
				t.Errorf("docker %s: %v, and not %q:\n%s", command, err, sentence, out)
			}
		}
	})
}

// withoutEmptyValues returns a spec without empty values, such as empty lists.
func withoutEmptyValues(v any) any {
	switch v := v.(type) {
	case map[string]any:
		all := make(map[string]any)
		for name, part := range v {
			if part := withoutEmptyValues(part); part != nil {
				all[name] = part
			}
		}
		if len(all) > 0 {
			return all
		}
		return nil
	case []any:
		if len(v) == 0 {
			return nil
		}
	}
	return v
}

func TestStackDeploy_againChangesNothing(t *testing.T) {
	const stack = `version: "3.8"
services:
  web:
    image: busybox:1
    command: sleep 9
    environment: {A: "1", B: "2"}
    ports: ["8080:80"]
    networks: [front, back]
    secrets: [pw]
    configs: [{source: site, target: /etc/site}]
    volumes: ["data:/data"]
    healthcheck: {test: "true", interval: 5s}
    deploy:
      replicas: 2
      labels: {x: "y"}
      update_config: {parallelism: 0, order: start-first}
      placement: {constraints: [node.role == manager], preferences: [{spread: node.labels.dc}]}
      resources: {limits: {cpus: "0.5", memory: 64M}}
networks: {front: {}, back: {attachable: true}}
volumes: {data: {}}
secrets: {pw: {file: ./payload}}
configs: {site: {file: ./payload}}
`
	withDockerCLIs(t, func(t dockerCLI) {
		if err := os.WriteFile(t.file("stack.yml"), []byte(stack), 0o600); err != nil {
			t.Fatal(err)
		}
		deploy := "stack deploy --resolve-image never -c " + t.file("stack.yml") + " st"
		t.docker(deploy)
		first := t.inspect("st_web")
		t.docker(deploy)
		if again := t.inspect("st_web"); again["PreviousSpec"] != nil || !reflect.DeepEqual(again["Spec"], first["Spec"]) {
			t.Errorf("got %v\nwant %v", again, first)
		}
		if stored := t.proxy.node.Store.View().Services.ByName("st_web"); stored.GetSpecVersion().GetIndex() != 0 {
			t.Error("deploying the same stack again changed the version of its service's spec")
		}
		if out := t.docker("stack services st"); !strings.Contains(out, "0/2") {
			t.Errorf("docker stack services: want 0/2 replicas, got\n%s", out)
		}
		t.docker("stack rm st")
		if out := t.docker("stack ls"); strings.Contains(out, "st ") {
			t.Errorf("docker stack ls still lists the removed stack:\n%s", out)
		}
	})
}
