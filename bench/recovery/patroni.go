package recovery

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"

	"github.com/skep/skep/bench/labswarm"
)

// deployPatroni deploys a copy of the example with the stand-in for its image. The copy publishes its port, and asks clients for
// no password. The arguments are a directory, the source tree, PostgreSQL's programs, an engine and skep.
const deployPatroni = `cd "$0"
DOCKER_HOST=$3 sh "$1/test/examples/testdata/images.sh" debian "$2"
cp -r "$1/examples/patroni" .
cd patroni
sed -i 's/host all all all scram-sha-256/host all all all trust/' patroni.yaml
sed -i 's/expose: \[5432\]/ports: ["5432:5432"]/' compose.yaml
for name in postgres-password postgres-replication-password; do
	head -c 24 /dev/urandom | base64 | docker secret create $name -
done
"$4" deploy --yes`

// patroni is examples/patroni, with Patroni's default timings.
type patroni struct{ *bench }

func (db patroni) deploy(ctx context.Context) error {
	source, err := os.Getwd()
	if err != nil {
		return err
	}
	if _, err := db.Client(ctx, "sh", "-ec", deployPatroni, db.env.Dir, source, db.postgres, db.Nodes[0].Host(), db.env.Skep); err != nil {
		return err
	}
	if _, err := awaitProtection(ctx, db); err != nil {
		return err
	}
	return db.fill(ctx)
}

func (db patroni) protectedHome(ctx context.Context) (*labswarm.Node, error) {
	out, err := db.Docker(ctx, "exec", "postgres_patroni.1", "curl", "-fsS", "http://127.0.0.1:8008/cluster")
	if err != nil {
		return nil, err
	}
	var cluster struct {
		Members []struct{ Name, Role, State string }
	}
	if err := json.Unmarshal([]byte(out), &cluster); err != nil {
		return nil, err
	}
	byRole := map[string]string{}
	for _, m := range cluster.Members {
		if m.State == "running" || m.State == "streaming" {
			byRole[m.Role] = m.Name
		}
	}
	if byRole["leader"] == "" || byRole["sync_standby"] == "" || byRole["replica"] == "" {
		return nil, fmt.Errorf("the cluster is incomplete: %s", out)
	}
	task := "postgres_patroni." + strings.TrimPrefix(byRole["leader"], "patroni")
	name, err := db.Docker(ctx, "service", "ps", "postgres_patroni", "-f", "desired-state=running", "-f", "name="+task, "--format", "{{.Node}}")
	if err != nil {
		return nil, err
	}
	return db.node(name)
}
