package streams

import (
	"bufio"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/ui/model"
)

func TestLogs_ofAStackAreMerged(t *testing.T) {
	docker := serviceDocker(&http.Request{})
	db := swarm.Service{ID: "db1", Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "db"}}}
	db.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{TTY: true}
	mute := swarm.Service{ID: "mute1", Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "mute"}}}
	docker["/services"] = object([]swarm.Service{{ID: "web1"}, db, mute})
	docker["/services/db1"], docker["/services/mute1"] = object(db), object(mute)
	docker["/services/db1/logs"] = func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte("2026-01-02T10:00:01.500000000Z com.docker.swarm.task.id=task2 between\n"))
	}
	server := newServer(t, webView(), docker)
	stream := get(t, server, "/logs/stack/shop/stream")
	if !regexp.MustCompile(`(?s)early.*between.*web\.1 on n2.*late`).MatchString(stream) {
		t.Errorf("the lines are not in order:\n%s", stream)
	}
	if !strings.Contains(stream, "This log cannot be read") {
		t.Errorf("no line names the missing log:\n%s", stream)
	}
	text := get(t, server, "/logs/stack/shop/text")
	if !regexp.MustCompile(`(?s)early.*between.*late.*not complete: mute`).MatchString(text) {
		t.Errorf("the download is:\n%s", text)
	}
}

// changingFeed is a feed with a view that a test replaces.
type changingFeed struct {
	view    atomic.Pointer[model.View]
	changed wake.Broadcast
}

func (f *changingFeed) View() *model.View        { return f.view.Load() }
func (f *changingFeed) Changed() <-chan struct{} { return f.changed.Next() }

func (f *changingFeed) set(services ...*model.Service) {
	f.view.Store(&model.View{Services: services})
	f.changed.Notify()
}

// followShop follows the log of the stack shop, which has the service web. Each service has one line. The returned
// function reads the stream up to a text, and returns all that it has read so far.
func followShop(t *testing.T, feed *changingFeed) (readUntil func(text string) string) {
	t.Helper()
	feed.set(&model.Service{ID: "web", Stack: "shop"})
	server := newServerWithFeed(t, feed, map[string]http.HandlerFunc{
		"/services": object([]swarm.Service{{ID: "web"}}),
		"/services/{id}": func(w http.ResponseWriter, r *http.Request) {
			object(swarm.Service{ID: r.PathValue("id")})(w, r)
		},
		"/services/{id}/logs": func(w http.ResponseWriter, r *http.Request) {
			frame(w, 1, "2026-01-02T10:00:01.000000000Z com.docker.swarm.task.id=1 from "+r.PathValue("id")+"\n")
			if http.NewResponseController(w).Flush() == nil {
				<-r.Context().Done()
			}
		},
	})
	browser := http.Client{Timeout: 20 * time.Second}
	answer, err := browser.Get(server.URL + "/logs/stack/shop/stream")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = answer.Body.Close() })
	stream, read := bufio.NewScanner(answer.Body), ""
	return func(text string) string {
		t.Helper()
		for !strings.Contains(read, text) {
			if !stream.Scan() {
				t.Fatalf("the stream lacks %q: %v\n%s", text, stream.Err(), read)
			}
			read += stream.Text()
		}
		return read
	}
}

func TestLogs_ofAStackIncludeServicesThatAreAddedLater(t *testing.T) {
	feed := &changingFeed{}
	readUntil := followShop(t, feed)
	readUntil("from web")
	services := []*model.Service{{ID: "web", Stack: "shop"}, {ID: "blog", Stack: "blog"}}
	for _, id := range []string{"db", "cache"} {
		services = append(services, &model.Service{ID: id, Stack: "shop"})
		feed.set(services...)
		readUntil("from " + id)
	}
	if read := readUntil(""); strings.Count(read, "from ") != 3 {
		t.Errorf("want one line of each service of the stack:\n%s", read)
	}
}

func TestLogs_ofAStackNameAServiceBeyondTheLimit(t *testing.T) {
	feed := &changingFeed{}
	readUntil := followShop(t, feed)
	var services []*model.Service
	for i := range maxMerged {
		services = append(services, &model.Service{ID: fmt.Sprint(i), Name: fmt.Sprint("shop_", i), Stack: "shop"})
	}
	feed.set(services...)
	readUntil(`"task":"shop_99","error":true`)
	readUntil("more than 100 services")
}
