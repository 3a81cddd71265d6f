package images_test

import (
	"errors"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/images"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestImportImage_isOneImageEverywhere(t *testing.T) {
	for query, name := range map[string]string{"": "", "repo=r:5000/a": "r:5000/a:latest", "repo=a&tag=1": "a:1"} {
		engines := enginetest.StartMany(t, 3)
		c := enginetest.Cluster(t, multiengine.Config{}, engines...)
		values, _ := url.ParseQuery("fromSrc=-&" + query)
		var last []byte
		err := c.Images.ImportImage(t.Context(), images.ImportOptions{Query: values, Body: io.NopCloser(strings.NewReader("files")), Length: -1}, func(lines []byte) error {
			last = lines
			return nil
		})
		id := clustertest.Decode[struct{ Status string }](t, last).Status
		if on, _, _ := c.Images.ImageHolders(id); err != nil || len(on) != 3 {
			t.Errorf("%q: %s is on %s, %v", query, id, names(on), err)
		}
		if on := c.Images.EnginesWith(c.Images.Meaning(name)); name != "" && len(on) != 3 {
			t.Errorf("%s is on %s", name, names(on))
		}
	}
}

func TestImportImage_reportsWhereItFailed(t *testing.T) {
	gone := errors.New("broken pipe")
	for name, tc := range map[string]struct {
		path, answer string // of the engines; a status of 500 if the answer is empty
		emit         images.Emit
		want         string
	}{
		"no ID":           {"/images/create", `{"status":"Importing"}`, clustertest.Discard, "did not report the ID"},
		"a failed import": {"/images/create", `{"error":"no tar"}`, clustertest.Discard, "no tar"},
		"a refusal":       {"/images/create", "", clustertest.Discard, "no space"},
		"no copy":         {"/images/get", "", clustertest.Discard, "but not copied to all other nodes: no space"},
		"a lost client":   {"/images/create", `{"status":"a"}` + "\n" + `{"status":"b"}`, func([]byte) error { return gone }, "broken pipe"},
	} {
		t.Run(name, func(t *testing.T) {
			engines := enginetest.StartMany(t, 2)
			for _, e := range engines {
				method := map[bool]string{true: "GET", false: "POST"}[tc.path == "/images/get"]
				if tc.answer == "" {
					e.Fail(method, tc.path, http.StatusInternalServerError, "no space")
				} else {
					e.Handle(method, tc.path, clustertest.Respond(tc.answer))
				}
			}
			c := enginetest.Cluster(t, multiengine.Config{}, engines...)
			err := c.Images.ImportImage(t.Context(), images.ImportOptions{Query: url.Values{"fromSrc": {"http://files/x.tar"}}}, tc.emit)
			if !strings.Contains(clustertest.ErrText(err), tc.want) {
				t.Errorf("error %v, want %q", err, tc.want)
			}
		})
	}
}
