// Package clustertest has what the tests of several parts of a cluster need: configurations,
// containers on simulated engines, and lists as clients see them.
package clustertest

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/placement"
	"github.com/skep/skep/internal/testing/enginetest"
)

// Fast returns a configuration that detects failed engines quickly.
func Fast() multiengine.Config {
	return multiengine.Config{ProbeInterval: 20 * time.Millisecond, FailureRetry: 1}
}

// Impatient returns a configuration that quickly gives up on engines that don't answer.
func Impatient() multiengine.Config {
	return multiengine.Config{NodeNames: true, FailureRetry: 1, ProbeInterval: 50 * time.Millisecond}
}

// Strategy returns a configuration with the given placement strategy and without overcommit.
func Strategy(t *testing.T, strategy string) multiengine.Config {
	t.Helper()
	policy, err := placement.NewPolicy(strategy, nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	return multiengine.Config{Policy: policy}
}

// Follow runs an initially empty cluster. The test sends the lists of engine addresses.
func Follow(t *testing.T, cfg multiengine.Config, engines ...*enginetest.Engine) (*multiengine.Cluster, chan<- []string) {
	t.Helper()
	if cfg.Policy == nil {
		cfg.Policy = Strategy(t, "spread").Policy
	}
	cfg.Dial = enginetest.Dial(engines...)
	c, err := multiengine.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	lists, done := make(chan []string), make(chan struct{})
	go func() {
		defer close(done)
		c.Run(ctx, lists)
	}()
	t.Cleanup(func() {
		cancel()
		<-done
	})
	return c, lists
}

// Addresses returns the engines' addresses in a cluster.
func Addresses(engines ...*enginetest.Engine) (list []string) {
	for _, e := range engines {
		list = append(list, e.Address())
	}
	return list
}

// Concurrently calls do in n goroutines that start at the same moment.
func Concurrently(n int, do func(i int)) {
	begin := make(chan struct{})
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() {
			<-begin
			do(i)
		})
	}
	close(begin)
	wg.Wait()
}

// ID returns a full object ID that starts with s.
func ID(s string) string { return (s + strings.Repeat("0", 64))[:64] }

// Decode decodes JSON, and fails the test if that is impossible.
func Decode[T any](t *testing.T, raw []byte) (v T) {
	t.Helper()
	if err := json.Unmarshal(raw, &v); err != nil {
		t.Fatalf("%v in %s", err, raw)
	}
	return v
}

// ErrText returns the text of err, or "" for nil.
func ErrText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// Respond returns a handler that responds with body.
func Respond(body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write([]byte(body))
	}
}
