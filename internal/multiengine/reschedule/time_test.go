package reschedule_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/testing/enginetest"
)

// If one failed probe is enough, a container runs elsewhere in less than 5 s, and a daemon that
// restarts in less than 4 s keeps its containers.
func TestReschedule_takesLessThan5SecondsAndToleratesARestart(t *testing.T) {
	for name, away := range map[string]time.Duration{"failed": time.Hour, "restarted": 3700 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			for range 10 { // the delays between probes are random
				synctest.Test(t, func(t *testing.T) {
					engines := enginetest.StartMany(t, 2)
					clustertest.AddBusybox(engines...)
					engines[0].AddContainer(clustertest.Web("a"))
					enginetest.Cluster(t, multiengine.Config{FailureRetry: 1}, engines...)
					time.Sleep(time.Minute)
					engines[0].Down()
					time.AfterFunc(away, engines[0].Up)
					time.Sleep(5 * time.Second)
					synctest.Wait()
					if moved := clustertest.Runs(engines[1], "web-a"); moved != (name == "failed") {
						t.Errorf("moved: %t", moved)
					}
				})
			}
		})
	}
}
