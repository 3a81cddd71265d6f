package images_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/images"
	"github.com/skep/skep/internal/testing/enginetest"
)

func pull(t *testing.T, c *multiengine.Cluster, emit images.Emit) error {
	t.Helper()
	return c.Images.PullImage(t.Context(), images.PullOptions{Query: url.Values{"fromImage": {"web"}, "tag": {"1"}}}, emit)
}

func TestPullImage_reportsWhatMatters(t *testing.T) {
	const platform = "no matching manifest for windows/amd64 in the manifest list entries"
	fail := func(message string) func(*enginetest.Engine) {
		return func(e *enginetest.Engine) { e.Fail("POST", "/images/create", http.StatusNotFound, message) }
	}
	breakOff := func(e *enginetest.Engine) {
		e.Handle("POST", "/images/create", func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintln(w, `{"status":"Downloading","id":"layer"}`)
			_ = http.NewResponseController(w).Flush()
			panic(http.ErrAbortHandler)
		})
	}
	reports := func(e *enginetest.Engine) {
		e.Handle("POST", "/images/create", clustertest.Respond(`{"errorDetail":{"message":"disk\nfull"}}`))
	}
	for name, tc := range map[string]struct {
		faults []func(*enginetest.Engine) // nil for an engine that pulls
		want   string                     // start of the error
	}{
		"nothing where all pull":                    {[]func(*enginetest.Engine){nil, nil}, ""},
		"the engine that fails":                     {[]func(*enginetest.Engine){nil, fail("denied")}, "n2: denied"},
		"the engine that fails later":               {[]func(*enginetest.Engine){nil, reports}, "n2: disk full"},
		"the engine that goes away":                 {[]func(*enginetest.Engine){nil, breakOff}, "n2: the connection broke: "},
		"no engine of another platform":             {[]func(*enginetest.Engine){nil, fail(platform)}, ""},
		"one of another platform, if none pulls":    {[]func(*enginetest.Engine){fail(platform), fail(platform)}, platform},
		"all of them, if they fail for two reasons": {[]func(*enginetest.Engine){fail("denied"), fail(platform)}, "n1: denied; n2: " + platform},
	} {
		t.Run(name, func(t *testing.T) {
			engines := enginetest.StartMany(t, len(tc.faults))
			for i, fault := range tc.faults {
				engines[i].Publish(enginetest.Image{Tags: []string{"web:1"}})
				if fault != nil {
					fault(engines[i])
				}
			}
			c := sorted(t, multiengine.Config{}, engines...)
			got := clustertest.ErrText(pull(t, c, clustertest.Discard))
			if !strings.HasPrefix(got, tc.want) || tc.want == "" && got != "" {
				t.Errorf("error %q, want %q", got, tc.want)
			}
			if pulled := tc.faults[0] == nil; (len(c.Images.EnginesWith(c.Images.Meaning("web:1"))) > 0) != pulled {
				t.Errorf("the image is known: %t", !pulled)
			}
		})
	}
}

func TestPullImage_endsWhenTheClientIsGone(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	var asked, canceled sync.WaitGroup
	asked.Add(len(engines))
	canceled.Add(len(engines))
	for _, e := range engines {
		e.Handle("POST", "/images/create", func(w http.ResponseWriter, r *http.Request) {
			defer canceled.Done()
			asked.Done()
			asked.Wait() // the first response makes the client's failure known
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done()
		})
	}
	c := sorted(t, multiengine.Config{}, engines...)
	if err := pull(t, c, func([]byte) error { return errors.New("broken pipe") }); err == nil {
		t.Error("no error")
	}
	canceled.Wait()
}

func TestImages_withoutEngines(t *testing.T) {
	c := sorted(t, multiengine.Config{})
	for name, err := range map[string]error{
		"pull":   pull(t, c, clustertest.Discard),
		"load":   clustertest.Load(t, c, strings.NewReader("{}")),
		"import": c.Images.ImportImage(t.Context(), images.ImportOptions{}, clustertest.Discard),
	} {
		if !errdefs.IsUnavailable(err) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestPullOn_pullsWhatOthersHave(t *testing.T) {
	old, current := "web@"+imageID("1"), "web@"+imageID("2")
	for name, tc := range map[string]struct {
		image, other string // the image to pull, and the digest that another engine has for web:1
		asked        string // the name that is pulled; "" for none
	}{
		"by name, if no engine has it":        {"web:1", "", "web:1"},
		"by digest, if the name is the same":  {"web:1", current, current},
		"by digest, if the name has moved":    {"docker.io/web:1", old, old},
		"by digest, if that is what is given": {current, old, current},
		"not by an invalid name":              {"Web", "", ""},
		"not by an ID":                        {imageID("1"), "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			engines := enginetest.StartMany(t, 2)
			if tc.other != "" {
				engines[0].AddImage(enginetest.Image{Tags: []string{"web:1"}, Digests: []string{tc.other}})
			}
			engines[1].Publish(enginetest.Image{ID: imageID("c1"), Digests: []string{old}})
			engines[1].Publish(enginetest.Image{ID: imageID("c2"), Tags: []string{"web:1"}, Digests: []string{current}})
			c := sorted(t, multiengine.Config{}, engines...)
			to := c.ByAddress()[engines[1].Address()]
			_, err := c.Images.PullOn(t.Context(), to, c.Images.Meaning(tc.image), "linux/arm64", "login")
			want := "POST /images/create?" + url.Values{"fromImage": {tc.asked}, "platform": {"linux/arm64"}}.Encode()
			asked := strings.Join(engines[1].Requests("POST /images/create"), " ")
			if tc.asked == "" {
				want = ""
			}
			if asked != want || (err != nil) != (want == "") {
				t.Errorf("asked %s, want %s, error %v", asked, want, err)
			}
			if named := engines[1].HasImage("web:1"); named != (want != "") {
				t.Errorf("the engine has an image of the name: %t", named)
			}
		})
	}
}
