package engineproxy_test

import (
	"bufio"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"
)

// eventEngine is a fake engine that has one past event, and then sends those of the test.
type eventEngine struct {
	at     time.Time // of the past event
	format string    // the content type; "" for JSON lines
	next   chan string
}

func newEventEngine() *eventEngine { return &eventEngine{at: time.Now(), next: make(chan string)} }

func (e *eventEngine) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	q, before := r.URL.Query(), ""
	if e.format != "" {
		w.Header().Set("Content-Type", e.format)
		before = "\x1e"
	}
	if strings.Contains(q.Get("filters"), "nonsense") {
		w.WriteHeader(http.StatusBadRequest)
		fmt.Fprint(w, `{"message":"invalid filter 'nonsense'"}`)
		return
	}
	flush := http.NewResponseController(w).Flush
	_ = flush()
	from, to := seconds(q.Get("since")), seconds(q.Get("until"))
	if from != "" && from <= seconds(unix(e.at)) && (to == "" || seconds(unix(e.at)) <= to) {
		fmt.Fprintf(w, `%s{"status":"start","Type":"container","Action":"start","scope":"local","New":1.50,"timeNano":%d}`+"\n", before, e.at.UnixNano())
		fmt.Fprintf(w, `%s{"Type":"node","Action":"update","scope":"swarm","timeNano":%d}`+"\n", before, e.at.UnixNano())
	}
	if to != "" {
		return
	}
	if q.Has("quiet") { // the next event is for the other client
		<-r.Context().Done()
		return
	}
	for {
		select {
		case line := <-e.next:
			fmt.Fprintln(w, before+line)
			_ = flush()
		case <-r.Context().Done():
			return
		}
	}
}

func unix(t time.Time) string { return fmt.Sprintf("%d.%09d", t.Unix(), t.Nanosecond()) }

// seconds formats a time as Unix seconds, so that times can be compared as text.
func seconds(s string) string {
	if s != "" && !strings.Contains(s, ".") {
		s += ".000000000"
	}
	return s
}

var moment = regexp.MustCompile(`"time(Nano)?":\d+`)

// read reads one line and removes its time.
func read(t *testing.T, in *bufio.Reader) string {
	t.Helper()
	line, err := in.ReadString('\n')
	if err != nil {
		t.Fatalf("the stream has ended: %v", err)
	}
	return strings.TrimSuffix(moment.ReplaceAllString(line, "T"), "\n")
}

const (
	started = `{"status":"start","Type":"container","Action":"start","scope":"local","New":1.50,T}`
	one     = `{"Name":"one","Data":"cHcK"}`
)

func secretEvent(action, id string) string {
	return `{"Type":"secret","Action":"` + action + `","Actor":{"ID":"` + id + `","Attributes":{"name":"one"}},"scope":"swarm",T,T}`
}

// makeSecret creates a secret once the proxy receives the swarm's events, and returns its
// ID.
func (s *testProxy) makeSecret() string {
	s.t.Helper()
	select {
	case <-s.node.Watched:
	case <-time.After(testTimeout):
		s.t.Fatal("timed out waiting for a watch of the swarm's events")
	}
	status, made := s.call("POST", "/secrets/create", one)
	if status != http.StatusCreated {
		s.t.Fatal(made)
	}
	return strings.Split(made, `"`)[3]
}

func TestEvents_mergesEngineAndSwarm(t *testing.T) {
	for name, format := range map[string]string{"lines": "", "records": "application/json-seq"} {
		t.Run(name, func(t *testing.T) {
			e := newEventEngine()
			e.format = format
			s := open(t, e.ServeHTTP)
			s.initSwarm()
			in := bufio.NewReader(s.do("GET", "/v1.41/events?filters=%7B%22type%22:%5B%22secret%22,%22container%22%5D%7D", nil).Body)
			before := ""
			if format != "" {
				before = "\x1e"
			}
			id := s.makeSecret()
			if got := read(t, in); got != before+secretEvent("create", id) {
				t.Errorf("got %s", got)
			}
			e.next <- `{"Type":"node","scope":"swarm","hidden":true}`
			e.next <- `{"Type":"container","New":[1.0]}`
			if got := read(t, in); got != before+`{"Type":"container","New":[1.0]}` {
				t.Errorf("got %s", got)
			}
			s.call("DELETE", "/secrets/"+id, "")
			if got := read(t, in); got != before+secretEvent("remove", id) {
				t.Errorf("got %s", got)
			}
		})
	}
}

func TestEvents_sortsPastEventsByTime(t *testing.T) {
	e := newEventEngine()
	s := open(t, e.ServeHTTP)
	s.initSwarm()
	live := bufio.NewReader(s.do("GET", "/events?quiet=1&filters=%7B%22type%22:%5B%22secret%22%5D%7D", nil).Body)
	id := s.makeSecret()
	read(t, live)
	e.at = time.Now()
	s.call("DELETE", "/secrets/"+id, "")
	read(t, live)

	since := unix(e.at.Add(-time.Hour))
	want := []string{secretEvent("create", id), started, secretEvent("remove", id)}
	in := bufio.NewReader(s.do("GET", "/events?since="+since, nil).Body)
	var got []string
	for len(got) < len(want) {
		if line := read(t, in); strings.Contains(line, id) || line == started {
			got = append(got, line)
		}
	}
	if strings.Join(got, "\n") != strings.Join(want, "\n") {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	go func() { e.next <- `{"Type":"late"}` }() // new events follow without a gap
	if got := read(t, in); got != `{"Type":"late"}` {
		t.Errorf("got %s", got)
	}

	_, all := s.call("GET", "/events?since="+since+"&until="+unix(e.at), "")
	if all = moment.ReplaceAllString(all, "T"); !strings.HasSuffix(all, secretEvent("create", id)+"\n"+started+"\n") {
		t.Errorf("until the middle: %s", all)
	}
}

func TestEvents_rejectsInvalidParameters(t *testing.T) {
	s := open(t, newEventEngine().ServeHTTP)
	for query, want := range map[string]string{"since=x": "is no time", "until=x": "is no time", "filters=x": "invalid filter", "filters=%7B%22nonsense%22:%5B%22x%22%5D%7D": "invalid filter 'nonsense'"} {
		if status, got := s.call("GET", "/events?"+query, ""); status != 400 || !strings.Contains(got, want) {
			t.Errorf("%s: got %d %s", query, status, got)
		}
	}
}
