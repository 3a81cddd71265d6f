package engineproxy_test

import (
	"fmt"
	"net/http"
	"strings"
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
