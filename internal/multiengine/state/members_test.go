package state_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/containers"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestMembers_twoEnginesWithOneID(t *testing.T) {
	first := enginetest.Start(t, enginetest.Config{Name: "n1", ID: "SAME", IP: "10.0.0.1"})
	second := enginetest.Start(t, enginetest.Config{Name: "n2", ID: "SAME", IP: "10.0.0.2"})
	first.AddContainer(enginetest.Container{ID: clustertest.ID("1"), Name: "web", Running: true})
	second.AddContainer(enginetest.Container{ID: clustertest.ID("2"), Name: "web", Running: true})
	c, lists := clustertest.Follow(t, multiengine.Config{}, first, second)
	lists <- []string{first.Address()}
	enginetest.WaitHealthy(t, c, 1)
	lists <- []string{first.Address(), second.Address()}
	enginetest.Eventually(t, "the second is refused", func() bool { return clustertest.InfoRows(c, second.Address())["Error"] != "" })
	want := map[string]string{
		"Name": "(unknown)", "Status": "Pending",
		"Error": "ID duplicated. SAME shared by this node 10.0.0.2:2375 and another node 10.0.0.1:2375",
	}
	if diff := cmp.Diff(want, clustertest.InfoRows(c, second.Address())); diff != "" {
		t.Error(diff)
	}
	// The second engine's containers are not shown, and the first engine is healthy.
	if found, err := c.Container("web"); err != nil || found.ID != clustertest.ID("1") {
		t.Errorf("%v, %v", found, err)
	}
	if info := c.Reporter.Info(); info.Containers != 1 || clustertest.InfoRows(c, first.Address())["Status"] != "Healthy" {
		t.Errorf("%d containers, the first is %s", info.Containers, clustertest.InfoRows(c, first.Address())["Status"])
	}

	lists <- []string{second.Address()}
	began := time.Now()
	enginetest.Eventually(t, "the second is let in", func() bool { return clustertest.InfoRows(c, second.Address())["Status"] == "Healthy" })
	if took := time.Since(began); took > 10*time.Second {
		t.Errorf("it took %s", took)
	}
	if found, err := c.Container("web"); err != nil || found.ID != clustertest.ID("2") {
		t.Errorf("%v, %v", found, err)
	}
}

func TestMembers_anEngineChangesItsAddress(t *testing.T) {
	before := enginetest.Start(t, enginetest.Config{Name: "n1", ID: "ONE", IP: "10.0.0.1"})
	after := enginetest.Start(t, enginetest.Config{Name: "n1", ID: "ONE", IP: "10.0.0.2"})
	for _, e := range []*enginetest.Engine{before, after} {
		e.AddContainer(enginetest.Container{ID: clustertest.ID("1"), Name: "web", Running: true})
	}
	c, lists := clustertest.Follow(t, multiengine.Config{}, before, after)
	for i := range 6 {
		from, to := before, after
		if i%2 == 0 {
			from, to = after, before
		}
		lists <- []string{to.Address()}
		enginetest.Eventually(t, "it is known at its new address", func() bool {
			found, err := c.Container("web")
			return err == nil && found.Engine.Address().String() == to.Address() && found.Engine.Answers()
		})
		if got := clustertest.InfoRows(c, from.Address()); len(got) != 0 {
			t.Fatalf("it is still known at its former address: %v", got)
		}
	}
}

func TestMembers_joinAndLeave(t *testing.T) {
	engines := enginetest.StartMany(t, 12)
	var addresses []string
	for i, e := range engines {
		e.AddContainer(enginetest.Container{Name: fmt.Sprint("c", i), Running: true})
		addresses = append(addresses, e.Address())
	}
	c, lists := clustertest.Follow(t, multiengine.Config{}, engines...)
	lists <- append([]string{"no address", "unix://relative", "nowhere.invalid:1"}, addresses...)
	enginetest.WaitHealthy(t, c, 12)
	var names []string
	for _, row := range c.Reporter.Info().SystemStatus[4:] {
		if !strings.Contains(row[0], "└") {
			names = append(names, strings.TrimSpace(row[0]))
		}
	}
	// Engines without a name come first, the others in natural order.
	if got := strings.Join(names, " "); got != "(unknown) n1 n2 n3 n4 n5 n6 n7 n8 n9 n10 n11 n12" {
		t.Errorf("order %s", got)
	}
	lists <- addresses[:3]
	enginetest.Eventually(t, "nine have left", func() bool {
		body, err := clustertest.ListJSON(c, containers.ListOptions{All: true})
		return err == nil && len(clustertest.Decode[[]any](t, body)) == 3
	})
	if n := c.Reporter.Info().Containers; n != 3 {
		t.Errorf("%d containers", n)
	}
	lists <- nil
	enginetest.Eventually(t, "all have left", func() bool { return len(c.Reporter.Info().SystemStatus) == 4 })
	lists <- addresses
	enginetest.WaitHealthy(t, c, 12)
	if c.Reporter.Info().Containers != 12 {
		t.Errorf("%d containers", c.Reporter.Info().Containers)
	}
}

func TestMembers_remainWhenDiscoveryEnds(t *testing.T) {
	engines := enginetest.StartMany(t, 1)
	c, lists := clustertest.Follow(t, multiengine.Config{}, engines...)
	lists <- []string{engines[0].Address()}
	close(lists)
	enginetest.WaitHealthy(t, c, 1)
}

func TestMembers_aRenamedEngineRenamesItsContainers(t *testing.T) {
	e := enginetest.Start(t, enginetest.Config{Name: "n1"})
	e.AddContainer(enginetest.Container{Name: "web", Running: true})
	c := enginetest.Cluster(t, multiengine.Config{}, e)
	e.Handle("GET", "/info", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"ID":"ID-n1","Name":"renamed","NCPU":1,"MemTotal":1}`)
	})
	e.Emit("daemon", "reload", "ID-n1", nil)
	enginetest.Eventually(t, "it is found under its new name", func() bool { _, err := c.Container("renamed/web"); return err == nil })
	if _, err := c.Container("n1/web"); err == nil {
		t.Error("it is found under its former name")
	}
	if list, err := clustertest.ListJSON(c, containers.ListOptions{}); err != nil || !strings.Contains(string(list), `"Names":["/web","/renamed/web"]`) {
		t.Errorf("%s, %v", list, err)
	}
}

func TestMembers_areSortedBeforeTheyAreHealthy(t *testing.T) {
	b := enginetest.Start(t, enginetest.Config{Name: "b", IP: "10.0.0.1"})
	a := enginetest.Start(t, enginetest.Config{Name: "a", IP: "10.0.0.2"})
	c, lists := clustertest.Follow(t, multiengine.Config{}, a, b)
	for _, e := range []*enginetest.Engine{a, b} {
		e.Delay("GET", "/containers/json", time.Hour)
	}
	lists <- []string{a.Address(), b.Address()}
	enginetest.Eventually(t, "the engines are sorted by name", func() bool {
		engines := c.Engines()
		return len(engines) == 2 && engines[0].Name() == "a" && engines[1].Name() == "b"
	})
}
