package swarmapi_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func TestServices_refuseASpecFromAClientThatIsTooOld(t *testing.T) {
	d := openWithSwarm(t)
	const plain = `{"Name":"db","TaskTemplate":{"ContainerSpec":{"Image":"a"}}}`
	const old = `{"Name":"db","Labels":{"` + skeplabel.LinkedLabel + `":"[]"},"TaskTemplate":{"ContainerSpec":{"Image":"a"}}}`
	wantRefusal := func(path string) {
		t.Helper()
		got := ask[struct{ Message string }](d, "POST", path, old, 412).Message
		if !strings.Contains(got, "upgrade skep where you run it") {
			t.Errorf("%s: got %q", path, got)
		}
	}

	wantRefusal("/services/create")
	ask[any](d, "POST", "/services/create", plain, 201)
	wantRefusal(fmt.Sprintf("/services/db/update?version=%d", d.service("db").Version.Index))
}
