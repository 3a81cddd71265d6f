package dockerhost

import (
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/moby/moby/client"
)

// newLaptop returns a configuration with some contexts, such as "skep desktop-linux", and a current one.
func newLaptop(t *testing.T, contexts, current string) home {
	h := newHome(t)
	descriptions := map[string]string{"prod": SwarmDescription + "1", "rescue": SwarmDescription + "2", "ci": UserDescription + "ci"}
	for name := range strings.FieldsSeq(contexts) {
		h.addContext(name, fmt.Sprintf(`{"Name":%q,"Metadata":{"Description":%q},"Endpoints":{"docker":{"Host":"unix:///%[1]s"}}}`,
			name, descriptions[name]))
	}
	h.write("config.json", fmt.Sprintf(`{"currentContext":%q}`, current))
	return h
}

func TestFind_takesTheOnlySwarmUnlessTheUserHasChosen(t *testing.T) {
	for name, c := range map[string]struct {
		contexts, current string
		options           Options
		env               map[string]string
		// want is the host, and then the flags that docker needs.
		want string
	}{
		"after skep install":   {contexts: "prod", want: "unix:///prod --context prod"},
		"a swarm made by hand": {contexts: "skep", current: "default", want: "unix:///skep --context skep"},
		"an imported user":     {contexts: "ci", want: "unix:///ci --context ci"},
		"after Docker Desktop": {contexts: "prod desktop-linux", current: "desktop-linux", want: "unix:///prod --context prod"},
		"no swarm":             {contexts: "desktop-linux pi", current: "desktop-linux", want: "unix:///desktop-linux"},
		"the swarm is current": {contexts: "prod rescue", current: "prod", want: "unix:///prod"},
		"another is current":   {contexts: "prod staging", current: "staging", want: "unix:///staging"},
		"--context":            {contexts: "prod ci", options: Options{Context: "ci"}, want: "unix:///ci --context ci"},
		"--context default":    {contexts: "prod", options: Options{Context: "default"}, want: client.DefaultDockerHost},
		"--host":               {contexts: "prod", options: Options{Host: "ssh://n2"}, want: "ssh://n2 --host ssh://n2"},
		"DOCKER_HOST":          {contexts: "prod", env: map[string]string{"DOCKER_HOST": "ssh://n2"}, want: "ssh://n2"},
		"DOCKER_CONTEXT":       {contexts: "prod colima", env: map[string]string{"DOCKER_CONTEXT": "colima"}, want: "unix:///colima"},
	} {
		e, err := newLaptop(t, c.contexts, c.current).find(c.options, c.env)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		got := strings.Join(append([]string{e.Host}, e.MissingFlags()...), " ")
		if got != c.want || e.HasRivals {
			t.Errorf("%s: got %q with HasRivals %v, want %q", name, got, e.HasRivals, c.want)
		}
	}
}

func TestFind_doesNotGuessAmongSwarms(t *testing.T) {
	for contexts, want := range map[string]string{"prod rescue": "prod, rescue", "skep ci": "ci, skep"} {
		_, err := newLaptop(t, contexts+" desktop-linux", "desktop-linux").find(Options{}, nil)
		if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "--context") {
			t.Errorf("the contexts %s give the error %v", contexts, err)
		}
	}
	e, err := newLaptop(t, "prod staging", "").find(Options{}, nil)
	if err != nil || e.Context != "prod" || !e.HasRivals {
		t.Errorf("beside an unknown context, got %+v and the error %v", e, err)
	}
}

func TestFind_prefersTheSwarmOfThisMachine(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	e, err := newLaptop(t, "prod rescue", "").find(Options{Socket: socket}, nil)
	if err != nil || e.Host != "unix://"+socket || e.MissingFlags() != nil {
		t.Errorf("got %+v and the error %v", e, err)
	}
}
