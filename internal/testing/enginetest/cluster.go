package enginetest

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/placement"
)

// healthyWithin is how long engines may take to become healthy.
const healthyWithin = 20 * time.Second

// Cluster runs a cluster with these engines until the end of the test. It returns when all are
// healthy. By default it uses the spread strategy and all filters.
func Cluster(t testing.TB, cfg multiengine.Config, engines ...*Engine) *multiengine.Cluster {
	t.Helper()
	if cfg.Policy == nil {
		policy, err := placement.NewPolicy("spread", nil, 0.05)
		if err != nil {
			t.Fatal(err)
		}
		cfg.Policy = policy
	}
	cfg.Dial = Dial(engines...)
	c, err := multiengine.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	addresses := make([]string, len(engines))
	for i, e := range engines {
		addresses[i] = e.Address()
	}
	ctx, cancel := context.WithCancel(context.Background())
	lists := make(chan []string, 1)
	lists <- addresses
	done := make(chan struct{})
	go func() {
		defer close(done)
		c.Run(ctx, lists)
	}()
	t.Cleanup(func() {
		cancel()
		<-done
	})
	WaitHealthy(t, c, len(engines))
	return c
}

// WaitHealthy waits until n engines of the cluster are healthy.
func WaitHealthy(t testing.TB, c *multiengine.Cluster, n int) {
	t.Helper()
	waitStatus(t, c, "Healthy", n)
}

// WaitUnhealthy waits until n engines of the cluster are unhealthy.
func WaitUnhealthy(t testing.TB, c *multiengine.Cluster, n int) {
	t.Helper()
	waitStatus(t, c, "Unhealthy", n)
}

// waitStatus also waits until the cluster has published the changes as events, and uses them for
// placement.
func waitStatus(t testing.TB, c *multiengine.Cluster, status string, n int) {
	t.Helper()
	Eventually(t, fmt.Sprintf("%d engines are %s", n, status), func() bool { return countStatus(c, status) == n })
	for _, e := range c.Engines() {
		e.AwaitObserver()
	}
}

func countStatus(c *multiengine.Cluster, status string) (n int) {
	for _, row := range c.Reporter.Info().SystemStatus {
		if strings.HasSuffix(row[0], "└ Status") && row[1] == status {
			n++
		}
	}
	return n
}

// Eventually polls until done returns true, for changes that arrive as events and cannot be awaited
// otherwise.
func Eventually(t testing.TB, what string, done func() bool) {
	t.Helper()
	for end := time.Now().Add(healthyWithin); !done(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("timed out after %s waiting until %s", healthyWithin, what)
		}
	}
}
