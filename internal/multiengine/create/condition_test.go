package create_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/placement"
	"github.com/skep/skep/internal/testing/enginetest"
)

// An invalid expression fails its own create at most; later ones are placed as usual.
func TestCreate_continuesAfterInvalidExpressions(t *testing.T) {
	e := enginetest.Start(t, enginetest.Config{Name: "n1", Labels: []string{"rack=a"}})
	clustertest.AddBusybox(e)
	c := enginetest.Cluster(t, multiengine.Config{}, e)
	for _, expression := range []string{
		"constraint:node==/", "affinity:container==/", "affinity:image==/", "constraint:node!=/", "constraint:node==~/",
		"constraint:node==//", "constraint:node==", "constraint:==", "constraint:", "constraint:node==/[/", "constraint:node==/(/",
		"affinity:container==/*/", "affinity:image==sha256:", "whitelist:", "whitelist:node==/", "reschedule:",
		"constraint:node==/" + strings.Repeat("(a*)*", 100) + "/",
	} {
		_, err := clustertest.Create(t.Context(), c, "", `{"Image":"busybox","Env":["`+expression+`"]}`)
		if err != nil && !errdefs.IsInvalidArgument(err) && !errdefs.IsUnavailable(err) {
			t.Errorf("%s: %v", expression, err)
		}
		if strings.HasSuffix(expression, "==/") && strings.HasPrefix(expression, "constraint") && err == nil {
			t.Errorf("%s: placed", expression)
		}
		placed := make(chan error, 1)
		go func() {
			_, err := clustertest.Create(t.Context(), c, "", `{"Image":"busybox"}`)
			placed <- err
		}()
		select {
		case err := <-placed:
			if err != nil {
				t.Fatalf("after %s: %v", expression, err)
			}
		case <-time.After(20 * time.Second):
			t.Fatalf("after %s no container is placed", expression)
		}
	}
}

// Fractions of CPUs are reserved, whichever field requests them.
func TestCreate_reservesRequestedCPUs(t *testing.T) {
	for _, tc := range []struct{ name, host string }{
		{"docker run --cpus", `{"NanoCpus":1500000000}`},
		{"docker run --cpu-shares", `{"CpuShares":1536}`},
	} {
		t.Run(tc.name, func(t *testing.T) {
			e := enginetest.Start(t, enginetest.Config{Name: "n1", CPUs: 2})
			clustertest.AddBusybox(e)
			c := enginetest.Cluster(t, clustertest.Strategy(t, "random"), e)
			id, err := clustertest.Create(t.Context(), c, "first", `{"Image":"busybox","HostConfig":`+tc.host+`}`)
			if err != nil {
				t.Fatal(err)
			}
			// The engine gets the field unchanged.
			if sent := string(e.Containers()[id].Config); !strings.Contains(sent, strings.Trim(tc.host, "{}")) {
				t.Errorf("sent %s", sent)
			}
			clustertest.ServeRaw(e, clustertest.RawContainer{`{"Id":"` + id + `","Names":["/first"],"State":"created"}`, `{"Id":"` + id + `","Name":"/first","Config":{},"HostConfig":` + tc.host + `}`})
			found, err := c.Container(id)
			if err != nil {
				t.Fatal(err)
			}
			c.Refresh(t.Context(), found.Engine, id)
			if got := clustertest.InfoRows(c, e.Address())["Reserved CPUs"]; got != "1.5 / 2" {
				t.Errorf("reserved %s", got)
			}
			if _, err := clustertest.Create(t.Context(), c, "second", `{"Image":"busybox","HostConfig":{"NanoCpus":500000001}}`); err == nil || !strings.Contains(err.Error(), "no resources available") {
				t.Errorf("one CPU too many: %v", err)
			}
			if _, err := clustertest.Create(t.Context(), c, "second", `{"Image":"busybox","HostConfig":{"NanoCpus":500000000}}`); err != nil {
				t.Errorf("what is left: %v", err)
			}
		})
	}
}

// Two cores with an overcommit of 5 % are 2.1 CPUs; with 29 %, the last hundredth must not
// be lost by rounding.
func TestCreate_overcommitAppliesToSmallMachines(t *testing.T) {
	for _, tc := range []struct {
		overcommit float64
		most, over string
	}{
		{0.05, "2100000000", "2100000001"},
		{0.29, "2580000000", "2580000001"},
	} {
		e := enginetest.Start(t, enginetest.Config{Name: "n1", CPUs: 2})
		clustertest.AddBusybox(e)
		c := enginetest.Cluster(t, overcommitted(t, tc.overcommit), e)
		if _, err := clustertest.Create(t.Context(), c, "", `{"Image":"busybox","HostConfig":{"NanoCpus":`+tc.over+`}}`); err == nil {
			t.Errorf("%g: %s is too much", tc.overcommit, tc.over)
		}
		if _, err := clustertest.Create(t.Context(), c, "", `{"Image":"busybox","HostConfig":{"NanoCpus":`+tc.most+`}}`); err != nil {
			t.Errorf("%g: %s: %v", tc.overcommit, tc.most, err)
		}
	}
}

func overcommitted(t *testing.T, by float64) multiengine.Config {
	t.Helper()
	p, err := placement.NewPolicy("spread", nil, by)
	if err != nil {
		t.Fatal(err)
	}
	return multiengine.Config{Policy: p}
}

// A host port is reserved for one protocol only.
func TestCreate_reservesPortsPerProtocol(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	clustertest.AddBusybox(engines...)
	clustertest.AddContainers(engines[1], 10)
	c := enginetest.Cluster(t, clustertest.Strategy(t, "spread"), engines...)
	for _, e := range engines {
		e.Fail("GET", "/containers/json", 500, "busy") // so that the reservations of created containers remain
	}
	for _, tc := range []struct{ name, port, on string }{
		{"web1", "53/tcp", "n1"}, {"web2", "53/udp", "n1"}, {"web3", "53", "n2"}, {"web4", "53/udp", "n2"}, {"web5", "53/sctp", "n1"},
	} {
		id, err := clustertest.Create(t.Context(), c, tc.name, clustertest.Publishing(tc.port, "53"))
		if err != nil {
			t.Fatal(err)
		}
		if made := engineWith(engines, id); made != tc.on {
			t.Errorf("%s is on %s, want %s", tc.port, made, tc.on)
		}
	}
}

// engineWith returns the name of the engine that has a container, regardless of the
// cluster's index.
func engineWith(engines []*enginetest.Engine, id string) string {
	for _, e := range engines {
		if _, has := e.Containers()[id]; has {
			return e.Name()
		}
	}
	return ""
}

// Users may refer to an image by any of its names.
func TestCreate_findsTheImageByAnyOfItsNames(t *testing.T) {
	for _, tc := range []struct {
		name string
		here bool
	}{
		{"busybox", true}, {"busybox:latest", true}, {"docker.io/library/busybox", true}, {"library/busybox:latest", true},
		{"index.docker.io/library/busybox:latest", true},
		{"busy", false}, {"busybox:1", false}, {"box", false}, {"quay.io/busybox", false}, {"busyboxes", false},
	} {
		engines := enginetest.StartMany(t, 2)
		engines[1].AddImage(enginetest.Image{Tags: []string{"busybox:latest"}}) // never pushed to a registry
		engines[1].AddContainer(enginetest.Container{Name: "busy"})
		c := enginetest.Cluster(t, multiengine.Config{}, engines...)
		for _, e := range engines { // the fake engine knows one name only
			e.Handle("POST", "/containers/create", func(w http.ResponseWriter, _ *http.Request) {
				w.WriteHeader(http.StatusCreated)
				fmt.Fprintf(w, `{"Id":%q}`, e.AddContainer(enginetest.Container{Name: "web"}))
			})
		}
		if _, err := clustertest.Create(t.Context(), c, "web", `{"Image":"`+tc.name+`"}`); err != nil {
			t.Fatal(err)
		}
		if on := clustertest.NodeOf(t, c, "web"); (on == "n2") != tc.here {
			t.Errorf("%s: on %s", tc.name, on)
		}
	}
}
