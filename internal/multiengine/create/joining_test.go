package create_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestCreate_waitsBrieflyForANodeThatHasJustJoined(t *testing.T) {
	const notReached = "this manager has not reached node n2 yet"
	slow := func(e *enginetest.Engine) { e.Delay("GET", "/info", time.Second) }
	for name, row := range map[string]struct {
		fault   func(*enginetest.Engine) // of n2
		node    string
		takes   time.Duration
		refusal string
	}{
		"it answers late":           {slow, "n2", time.Second, ""},
		"it is preferred":           {slow, "~n2", time.Second, ""},
		"it is preferred but hangs": {(*enginetest.Engine).Freeze, "~n2", 5 * time.Second, ""},
		"it hangs":                  {(*enginetest.Engine).Freeze, "n2", 5 * time.Second, notReached},
		"it has failed already":     {(*enginetest.Engine).Down, "n2", 0, notReached},
		"another node is suitable":  {slow, "n1", 0, ""},
		"no node is suitable":       {slow, "n9", time.Second, "node is not n9"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				engines := enginetest.StartMany(t, 2)
				clustertest.AddBusybox(engines...)
				row.fault(engines[1])
				c := new(clustertest.Swarm).Start(t, multiengine.Config{}, engines...)
				synctest.Wait()
				began := time.Now()
				body := `{"Image":"busybox","Env":["constraint:node==` + row.node + `"]}`
				_, err := clustertest.Create(t.Context(), c, "web", body)
				if (err == nil) != (row.refusal == "") || err != nil && !strings.Contains(err.Error(), row.refusal) {
					t.Errorf("got the error %v, want %q", err, row.refusal)
				}
				if took := time.Since(began).Round(time.Second); took != row.takes {
					t.Errorf("it took %s, want %s", took, row.takes)
				}
			})
		})
	}
}
