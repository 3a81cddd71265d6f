package pages

import (
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/ui/model"
)

func TestPages_offerOnlyWhatTheRoleAllows(t *testing.T) {
	offers := regexp.MustCompile(`href="/(?:actions/)?(node|task|container|volume|service|network|secret|config|terminal)/`)
	for role, want := range map[access.Role]string{
		access.Viewer:   "",
		access.Deployer: "config network secret service terminal",
		access.Admin:    "config container network node secret service task terminal volume",
	} {
		v := shop(time.Now())
		v.User = &access.User{Name: "ann", Role: role}
		if role == access.Deployer {
			v.User.Stacks = []string{"shop"}
		}
		h, offered := New(newFakeFeed(v), Options{}), map[string]bool{}
		for _, path := range paths(v) {
			w := get(t, h, path)
			hidden := role == access.Viewer && (strings.HasPrefix(path, "/secrets") || strings.HasPrefix(path, "/configs"))
			if hidden != (w.Code == http.StatusNotFound) {
				t.Errorf("%s, %s: status %d", role, path, w.Code)
			}
			if strings.Contains(w.Body.String(), `href="/secrets"`) == (role == access.Viewer) {
				t.Errorf("%s, %s: the navigation is that of another role", role, path)
			}
			for _, match := range offers.FindAllStringSubmatch(w.Body.String(), -1) {
				offered[match[1]] = true
			}
		}
		if got := strings.Join(slices.Sorted(maps.Keys(offered)), " "); got != want {
			t.Errorf("%s is offered %q, want %q", role, got, want)
		}
	}
}

func TestPages_claimNothingBeforeTheFirstAnswer(t *testing.T) {
	h := New(newFakeFeed(&model.View{Problem: "the user ci expired"}), Options{})
	for _, path := range []string{"/", "/secrets", "/stacks", "/services/web"} {
		body := get(t, h, path).Body.String()
		if !strings.Contains(body, "<h1>Not connected</h1>") || !strings.Contains(body, "the user ci expired") {
			t.Errorf("%s: %s", path, body)
		}
	}
}

func TestPages_areFoundByName(t *testing.T) {
	v := shop(time.Now())
	h := New(newFakeFeed(v), Options{})
	service, node := v.Services[0], v.Nodes[0]
	for path, id := range map[string]string{
		"/services/" + service.Name: service.ID, "/nodes/" + node.Name: node.ID,
		"/tasks/" + service.Tasks[0].Name: service.Tasks[0].ID,
	} {
		if w := get(t, h, path); w.Code != http.StatusOK || !strings.Contains(w.Body.String(), id) {
			t.Errorf("%s: got status %d, want the page of %s", path, w.Code, id)
		}
	}
}
