package screen_test

import (
	"strings"
	"testing"

	"github.com/skep/skep/internal/cli/screen"
)

func TestAddDockerFlags_changesOnlyCommandsForTheSwarm(t *testing.T) {
	for text, want := range map[string]string{
		"run docker node demote n1 and docker node rm n1": "run docker -c s node demote n1 and docker -c s node rm n1",
		"Run docker swarm ca --rotate.":                   "Run docker -c s swarm ca --rotate.",
		"Run docker swarm leave there.":                   "Run docker swarm leave there.",
		"docker context use default":                      "docker context use default",
		"the docker configuration":                        "the docker configuration",
	} {
		if got := screen.AddDockerFlags(text, []string{"-c", "s"}); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestWithDockerFlags_reachesCommandsThatAreWrapped(t *testing.T) {
	var out strings.Builder
	s := screen.Screen{Writer: screen.WithDockerFlags(&out, []string{"-c", "s"}), Width: 10}
	s.Paragraph("", "run docker node ls")
	table := s.Table()
	table.Row("run docker node ls")
	if err := table.Flush(); err != nil {
		t.Fatal(err)
	}
	if want := strings.Repeat("run docker\n-c s node\nls\n", 2); out.String() != want {
		t.Errorf("got %q, want %q", out.String(), want)
	}
}
