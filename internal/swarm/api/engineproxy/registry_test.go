package engineproxy_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
)

func TestPin_resolvesDigestForOldClients(t *testing.T) {
	digest := "sha256:" + strings.Repeat("1", 64)
	var asked []string
	s := open(t, func(w http.ResponseWriter, r *http.Request) {
		asked = append(asked, r.URL.Path+" "+r.Header.Get("X-Registry-Auth"))
		if strings.Contains(r.URL.Path, "private") {
			w.WriteHeader(http.StatusUnauthorized)
			fmt.Fprint(w, `{"message":"who are you?"}`)
			return
		}
		fmt.Fprintf(w, `{"Descriptor":{"digest":%q}}`, digest)
	})
	s.initSwarm()
	for image, want := range map[string]string{
		"busybox": "busybox:latest@" + digest, "ex.org/a/b:2": "ex.org/a/b:2@" + digest,
		"busybox@" + digest: "busybox@" + digest, "private": "private",
	} {
		asked = nil
		name := "s" + strings.Map(func(r rune) rune {
			if r >= 'a' && r <= 'z' {
				return r
			}
			return -1
		}, image)
		status, text := s.call("POST", "/v1.29/services/create", `{"Name":"`+name+`","TaskTemplate":{"ContainerSpec":{"Image":"`+image+`"}}}`)
		if status != 201 || strings.Contains(text, "who are you?") != (image == "private") {
			t.Errorf("%s: %d %s", image, status, text)
		}
		if got := s.node.Store.View().Services.ByName(name).GetSpec().GetTask().GetContainer().GetImage(); got != want {
			t.Errorf("image %s was stored as %s, want %s; the engine received the requests %q", image, got, want, asked)
		}
	}
}

// `docker service update --image SAME` and `docker service scale` differ only in the lookup before.
func TestUpdate_resolvesAgainOnlyRightAfterTheClientsLookup(t *testing.T) {
	var release atomic.Int32
	s := open(t, func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"Descriptor":{"digest":"sha256:%064d"}}`, release.Load())
	})
	s.initSwarm()
	const spec = `{"Name":"web","TaskTemplate":{"ContainerSpec":{"Image":"app"}}}`
	s.call("POST", "/services/create", spec)
	client := &http.Client{Transport: &http.Transport{MaxConnsPerHost: 1}}
	defer client.CloseIdleConnections()
	send := func(method, path, body string) {
		r, _ := http.NewRequestWithContext(t.Context(), method, "http://"+s.addr+path, strings.NewReader(body))
		r.Header.Set("Content-Type", "application/json")
		resp, err := client.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if answer, _ := io.ReadAll(resp.Body); resp.StatusCode != http.StatusOK {
			t.Fatalf("%s: %s", path, answer)
		}
	}
	release.Store(1)
	for _, c := range []struct {
		before []string
		want   string
	}{
		{nil, "0"},
		{[]string{"/distribution/other/json"}, "0"},
		{[]string{"/distribution/app:latest/json", "/services/web"}, "0"},
		{[]string{"/distribution/app:latest/json"}, "1"},
	} {
		for _, path := range c.before {
			send("GET", path, "")
		}
		version := s.node.Store.View().Services.ByName("web").GetMeta().GetVersion().GetIndex()
		send("POST", fmt.Sprint("/services/web/update?version=", version), spec)
		stored := s.node.Store.View().Services.ByName("web").GetSpec().GetTask().GetContainer()
		if got := stored.GetPullOptions().GetResolved().GetDigest(); !strings.HasSuffix(got, c.want) {
			t.Errorf("after %q, the image is %q, want release %s", c.before, got, c.want)
		}
	}
}

func TestCreate_skipsARegistryThatHasJustTimedOut(t *testing.T) {
	var lookups atomic.Int32
	s := open(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, "/distribution/") {
			lookups.Add(1)
		}
		w.WriteHeader(http.StatusInternalServerError)
		fmt.Fprint(w, `{"message":"dial tcp: i/o timeout"}`)
	})
	s.initSwarm()
	if status, text := s.call("GET", "/distribution/app/json", ""); status != 500 || !strings.Contains(text, "i/o timeout") {
		t.Errorf("the client's lookup got %d %s", status, text)
	}
	_, text := s.call("POST", "/services/create", `{"TaskTemplate":{"ContainerSpec":{"Image":"app"}}}`)
	if !strings.Contains(text, "i/o timeout") || lookups.Load() != 1 {
		t.Errorf("after %d lookups, the answer is %s", lookups.Load(), text)
	}
}
