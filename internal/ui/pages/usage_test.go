package pages

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/ui/checkup"
	"github.com/skep/skep/internal/ui/model"
	"github.com/skep/skep/internal/ui/usage"
)

// fakeStats is an engine whose containers use half a processor and 200 MiB.
type fakeStats struct{}

func (fakeStats) ContainerStats(
	context.Context, string, client.ContainerStatsOptions,
) (client.ContainerStatsResult, error) {
	text := fmt.Sprintf(`{"read":%q,"cpu_stats":{"cpu_usage":{"total_usage":%d}},"memory_stats":{"usage":%d}}`,
		time.Now().Format(time.RFC3339Nano), time.Now().UnixNano()/2, 200<<20)
	return client.ContainerStatsResult{Body: io.NopCloser(strings.NewReader(text))}, nil
}

func TestUsage_isOnPagesFromBeforeTheyWereOpened(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := shop(time.Now())
		feed := newFakeFeed(v)
		sampler := usage.New(feed, fakeStats{})
		go func() { _ = sampler.Run(t.Context()) }()
		h := New(feed, Options{Usage: sampler})
		<-time.After(time.Hour)
		task := v.Services[0].Tasks[0]
		for path, want := range map[string]string{
			"/services/shop_api":            "<b>4</b> <small>by 8 containers",
			"/stacks/shop":                  "by 38 containers",
			"/nodes/shop-1":                 "the sum of the node&#39;s containers",
			"/tasks/" + task.ID:             "<b>0.5</b>",
			"/containers/" + task.Container: "<b>200MiB</b>",
		} {
			page := get(t, h, path).Body.String()
			if !strings.Contains(page, want) || !strings.Contains(page, "Use in the last hour") {
				t.Errorf("%s lacks %q or its hour:\n%s", path, want, page)
			}
		}
		wantInPage(t, get(t, h, "/"), http.StatusOK, "CPUs used</dt><dd>19 <small>of 48",
			"Memory used</dt><dd>1000MiB <small>of 16GiB", "CPUs reserved", ">7.422GiB</td>")
		s := open(t, h, liveAddress(t, h, "/services/shop_api"))
		defer s.stop()
		s.next()
		began := time.Now()
		if m := s.next(); m.Main == "" || time.Since(began) >= idleInterval {
			t.Errorf("%s after it was opened, the page receives %v", time.Since(began), m)
		}
	})
}

// doctorWith returns a client of a manager that answers after three seconds.
func doctorWith(t *testing.T, status int, body string) *skepclient.Client {
	dial := func(context.Context, string, string) (net.Conn, error) {
		ours, theirs := net.Pipe()
		go func() {
			defer theirs.Close()
			_, _ = theirs.Read(make([]byte, 4096))
			<-time.After(3 * time.Second)
			fmt.Fprintf(theirs, "HTTP/1.0 %d X\r\n\r\n%s", status, body)
		}()
		return ours, nil
	}
	api, err := client.New(client.WithHost("unix:///pipe"), client.WithDialContext(dial))
	if err != nil {
		t.Fatal(err)
	}
	return skepclient.New(api)
}

func TestOverview_hasTheFindingsOfTheDoctor(t *testing.T) {
	const faults = `{"Nodes":[{}],"Findings":[
		{"Check":"disk","Node":"n1","Cause":"The <b>disk</b> is full.","Remedy":"Free space."},
		{"Check":"node","Node":"n2","Cause":"Node n2 is down.","Remedy":"Start the machine."}]}`
	for name, c := range map[string]struct {
		status      int
		body, state string
		want        []string
	}{
		"no faults": {200, `{"Nodes":[{}]}`, "ready", []string{"No problems found", "every 1m"}},
		"a failure": {500, `{"message":"no store"}`, "ready", []string{">1 problem<", "examination failed", "no store"}},
		"faults": {200, faults, "down", []string{
			">3 problems<", "The &lt;b&gt;disk&lt;/b&gt; is full.", "Free space.", "says skep doctor", "Start the machine.",
		}},
	} {
		synctest.Test(t, func(t *testing.T) {
			feed := newFakeFeed(&model.View{Kind: model.Swarm, Skep: true, Nodes: []*model.Node{
				{ID: "1", Name: "n1", State: "ready"}, {ID: "2", Name: "n2", State: c.state},
			}})
			if c.state == "down" {
				feed.view.Services = []*model.Service{{ID: "s", Desired: 1, Problem: "no space left on device"}}
			}
			doctor := checkup.New(feed, doctorWith(t, c.status, c.body))
			go func() { _ = doctor.Run(t.Context()) }()
			h := New(feed, Options{Doctor: doctor})
			s := open(t, h, liveAddress(t, h, "/"))
			defer s.stop()
			if m := s.next(); m.has("No problems found") || !m.has("skep doctor is examining") {
				t.Errorf("%s: before the report, the page is %s", name, m.Main)
			}
			began := time.Now()
			m := s.next()
			if text := string(m.Main); strings.Index(text, `id="fault-0"`) > strings.Index(text, `id="problem-s"`) {
				t.Errorf("%s: a service is above the fault of a machine: %s", name, text)
			}
			isLate := time.Since(began) > 3*time.Second
			for _, want := range c.want {
				if !m.has(want) || m.has("Node n2 is down") || m.has("is examining") || isLate {
					t.Errorf("%s: want %q at once, and n2 only once, in %s", name, want, m.Main)
				}
			}
		})
	}
}
