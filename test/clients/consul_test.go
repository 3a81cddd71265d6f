//go:build linux

package clients

import (
	"path/filepath"
	"regexp"
	"syscall"
	"testing"
)

const (
	consulURL = "consul://127.0.0.1:8500/shop"
	// consulConfig allows short sessions. Requests without a token are denied.
	consulConfig = `disable_update_check = true
		session_ttl_min = "1s"
		acl { enabled = true, default_policy = "deny", tokens { master = "root" } }`
	// consulRules are the permissions that docs/manage/discovery.md asks for.
	consulRules = `key_prefix "shop/" { policy = "write" } session_prefix "" { policy = "write" }`
	consulACL   = `on hub env CONSUL_HTTP_TOKEN=root "$CONDA/bin/consul" acl `
	// listEngines runs skep list with the token in the shell variable of this name.
	listEngines = `on hub env CONSUL_HTTP_TOKEN="$token" "$SKEP" list ` + consulURL
)

// TestConsul uses a real Consul with access control for discovery and for the election.
func TestConsul(t *testing.T) {
	needsConda(t, "bin/consul")
	l := useLab(t)
	t.Parallel()
	l.spawn(t, "hub", "consul", "sh", "-c", // Consul exits with status 1 after SIGTERM
		`trap 'kill $!; wait; exit 0' TERM; "$0" agent -dev -hcl "$1" & wait $!`,
		filepath.Join(conda, "bin", "consul"), consulConfig)
	l.ok(t, "", `await ^ID: `+consulACL+`policy create -name skep -rules '`+consulRules+`'`)
	token := l.ok(t, "", consulACL+`token create -policy-name skep | sed -n 's/^SecretID: *//p'`)
	skep := func(name string, args ...string) *process {
		return l.spawn(t, "hub", name, append([]string{"env", "CONSUL_HTTP_TOKEN=" + token, l.skep}, args...)...)
	}
	join := func(name, engine string) *process {
		return skep(name, "join", "--advertise", engine, "--heartbeat", "1s", "--ttl", "10s", consulURL)
	}
	manage := func(name, addr string) *process {
		return skep(name, "manage", "--replication", "--replication-ttl", "10s", "--heartbeat", "1s",
			"--advertise", addr, "-H", "tcp://"+addr, "-H", l.socket(name),
			"--state-dir", filepath.Join(l.dir, name), consulURL)
	}
	check := func(does, manager, line, prints string) {
		t.Helper()
		out, err := l.sh(l.socket(manager), "token="+token+"\n"+line).CombinedOutput()
		if err != nil || !regexp.MustCompile(prints).Match(out) {
			t.Fatalf("%s: %v, want output like %q:\n%s\n%s", does, err, prints, out, l.ok(t, "", `tail "$T"/c?.log`))
		}
	}

	check("list no engines", "", listEngines, `^$`)
	join("j1", "10.99.0.11:2375")
	second := join("j2", "10.99.0.12:2375")
	check("list engines", "", `await 0.11 `+listEngines+` >/dev/null && await 0.12 `+listEngines,
		`^10.99.0.11:2375\n10.99.0.12:2375\n$`)
	check("refuse a list without a token", "", `token= && ! `+listEngines, `CONSUL_HTTP_TOKEN`)
	check("refuse a list with an unknown token", "", `token=unknown && ! `+listEngines, `CONSUL_HTTP_TOKEN`)

	primary := manage("c1", "127.0.0.1:4001")
	check("elect the first manager", "c1", `await 'Role: primary' docker info && await 'Nodes: 2' docker info`, ``)
	manage("c2", "127.0.0.1:4002")
	check("follow the primary", "c2", `await 'Primary: 127.0.0.1:4001' docker info`, `Role: replica`)
	check("create through the replica", "c2",
		`await '^[0-9a-f]{64}$' docker create --name elected -e constraint:node==n2 "$IMAGE" tiny sleep`, ``)

	// A suspended primary does not release its lock, so Consul must let the session expire.
	primary.signal(t, syscall.SIGSTOP)
	defer primary.signal(t, syscall.SIGCONT)
	check("take over", "c2", `await 'Role: primary' docker info && await '^elected$' docker rm elected`, ``)
	primary.signal(t, syscall.SIGCONT)
	check("step down", "c1", `await 'Primary: 127.0.0.1:4002' docker info`, `Role: replica`)

	if err := second.end(syscall.SIGTERM); err != nil {
		t.Fatalf("skep join: %v", err)
	}
	check("remove an engine that has left", "c2", `await 'Nodes: 1' docker info`, `n1: 10.99.0.11:2375`)

	check("keep the engines without access", "c2",
		consulACL+`policy update -name skep -rules 'node "x" { policy = "read" }' &&
		await 'does not permit to read the keys below shop/docker/swarm/nodes' cat "$T/c2.log" >/dev/null &&
		docker info`, `Nodes: 1`)
}
