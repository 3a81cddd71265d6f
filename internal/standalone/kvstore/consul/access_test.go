package consul_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/standalone/kvstore/consul/consultest"
)

func TestList_withoutAValidTokenIsAnError(t *testing.T) {
	for _, token := range []string{"", "revoked"} {
		t.Setenv("CONSUL_HTTP_TOKEN", token)
		found, err := open(t, fake(t, consultest.Options{Token: "s3cret"})).List(t.Context(), "nodes")
		if !errdefs.IsPermissionDenied(err) || !strings.Contains(fmt.Sprint(err), "CONSUL_HTTP_TOKEN") {
			t.Errorf("with the token %q: got %v and error %v", token, found, err)
		}
	}
}

func TestWatch_doesNotReportForbiddenKeysAsRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := fake(t, consultest.Options{})
		s := open(t, f)
		announce(t, s, "nodes/a:1", "a:1", time.Hour)
		news := s.Watch(t.Context(), "nodes", 10*time.Second)
		expect(t, "at first", next(news), "nodes/a:1=a:1")
		f.RequireToken("s3cret")
		if got := <-news; !errdefs.IsPermissionDenied(got.Err) {
			t.Fatalf("after access was withdrawn: got %+v", got)
		}
		f.RequireToken("")
		expect(t, "with access again", text((<-news).Pairs), "nodes/a:1=a:1")
	})
}

func TestList_doesNotTakeAnotherServersNotFoundForAnEmptyList(t *testing.T) {
	found, err := open(t, http.NotFoundHandler()).List(t.Context(), "nodes")
	if !errdefs.IsUnavailable(err) || !strings.Contains(fmt.Sprint(err), "not from Consul") {
		t.Errorf("got %v and error %v", found, err)
	}
}
