package cli_test

import (
	"strings"
	"testing"

	"github.com/skep/skep/internal/cli"
)

func TestSkep_saysWhatWasMeant(t *testing.T) {
	for line, want := range map[string]string{
		"service ls":                         "run docker service ls\n",
		"top":                                "run docker top $(skep ps -q SERVICE | head -1)",
		"scale web=3":                        "docker service scale",
		"kill web":                           "skep stop SERVICE",
		"config":                             "docker compose config",
		"config ls":                          "run docker config ls\n",
		"init":                               "run docker swarm init\n",
		"swarm join --token SWMTKN-1-x a:1":  "run docker swarm join ...\n",
		"sockt on":                           "did you mean skep socket?",
		"deamon":                             "did you mean skep daemon?",
		"bakup -o f":                         "did you mean skep backup?",
		"unheard":                            "skep --help",
		"up":                                 "skep deploy",
		"compose up -d":                      "skep deploy",
		"socket onn":                         "did you mean skep socket off or on?",
		"image ls":                           "run docker image ls\n",
		"image ls -a":                        "run docker image ls ...\n",
		"image cpy a":                        "did you mean skep image copy?",
		"volume create":                      "run docker volume create\n",
		"volume create --opt o=SWMTKN v":     "run docker volume create ...\n",
		"health":                             "skep status",
		"join --token SWMTKN-1-x a:1":        "run docker swarm join --token TOKEN",
		"join -token=SWMTKN-1-x a:1":         "run docker swarm join --token TOKEN",
		"join --advertise-addr 10.0.0.1 a:1": "run docker swarm join --token TOKEN",
	} {
		code, out, errs := skep(line)
		if code != 1 || out != "" || !strings.Contains(errs, want) || strings.Contains(errs, "SWMTKN") {
			t.Errorf("skep %s: status %d\nout: %s\nerr: %s", line, code, out, errs)
		}
	}
}

func TestHelp_beginsWithTheFirstSteps(t *testing.T) {
	_, help, _ := skep("--help")
	rest := help
	for _, want := range []string{"skep socket on", "docker swarm init", "Usage:", "Run a swarm:", "  daemon ",
		"repair a swarm:", "  doctor ", "without a swarm:", "  manage "} {
		var found bool
		if _, rest, found = strings.Cut(rest, want); !found {
			t.Fatalf("%q is missing, or too early:\n%s", want, help)
		}
	}
	for _, cmd := range cli.Command().Commands() {
		if cmd.GroupID == "" && cmd.Name() != "lab" && cmd.Name() != "version" {
			t.Errorf("skep %s is in no group", cmd.Name())
		}
	}
}
