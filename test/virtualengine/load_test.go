//go:build linux

package virtualengine

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"
)

// TestLoad starts many containers at once, to check that the scheduler counts
// containers that are still being created.
func TestLoad(t *testing.T) {
	u := newUser(t)
	const total, running = 30, 9
	// together runs n commands, atOnce of them in parallel, and returns their
	// results.
	together := func(u *user, n, atOnce int, args func(i int) []string) []result {
		results := make([]result, n)
		slots := make(chan struct{}, atOnce)
		var wg sync.WaitGroup
		for i := range n {
			slots <- struct{}{}
			wg.Go(func() {
				defer func() { <-slots }()
				results[i] = u.docker(args(i)...)
			})
		}
		wg.Wait()
		if u.t.Failed() { // a command did not end, and has no result
			u.t.FailNow()
		}
		return results
	}
	u.sub("9 docker run and 21 docker create at once all succeed and are spread evenly", func(u *user) {
		began := time.Now()
		for _, r := range together(u, total, total, func(i int) []string {
			do := []string{"create"}
			if i < running {
				do = []string{"run", "-d"}
			}
			return append(do, "--network", "none", "--name", fmt.Sprint("load", i), tiny, "tiny", "sleep")
		}) {
			r.ok()
		}
		u.t.Logf("%d containers after %s", total, time.Since(began).Round(time.Millisecond))
		nodes := map[string]int{}
		list := u.docker("ps", "-a", "--no-trunc", "--format", "{{.Names}}").ok().wantWithin(promptTimeout)
		for _, line := range list.lines() { // NAME,NODE/NAME
			_, full, _ := strings.Cut(line, ",")
			node, _, _ := strings.Cut(full, "/")
			nodes[node]++
		}
		sum, least, most := 0, total, 0
		for _, n := range nodes {
			sum, least, most = sum+n, min(least, n), max(most, n)
		}
		if sum != total || len(nodes) != machines || most-least > 1 {
			u.t.Errorf("%d containers are on %v", sum, nodes)
		}
	})
	u.sub("no engine gets more containers than it has slots", func(u *user) {
		there := len(u.names("-a", "--filter", "node=n3"))
		made := 0
		for _, r := range together(u, 25, 25, func(int) []string {
			return []string{"create", "--network", "none", "-e", "constraint:node==n3", tiny}
		}) {
			if r.code == 0 {
				made++
				continue
			}
			r.wantStatus(1).wantStderr(noNodeError, "[available container slots]", fmt.Sprintf("1 node: no container slot of %d is free", maxContainersN3))
		}
		equal(u.t, "containers on n3", there+made, maxContainersN3)
		equal(u.t, "containers that the engine has", len(u.onEngine("n3").names("-a")), maxContainersN3)
	})
	u.sub("no engine has more reserved memory than it has", func(u *user) {
		memory := u.engineMemory()
		made := 0
		// Three of these fit on an engine, four do not.
		for _, r := range together(u, 12, 12, func(i int) []string {
			return []string{"create", "--network", "none", "--memory", fmt.Sprint(memory * 3 / 10), "-e", "constraint:node!=n3", tiny}
		}) {
			if r.code == 0 {
				made++
				continue
			}
			r.wantStatus(1).wantStderr(noNodeError, "no resources available to schedule container")
		}
		equal(u.t, "containers made", made, 6)
	})
	u.sub("all are listed, and each can be inspected", func(u *user) {
		for i := range 5 {
			u.docker("inspect", fmt.Sprint("load", i*6)).ok().wantWithin(promptTimeout)
		}
		u.docker("info").ok().wantWithin(promptTimeout).wantOutput(fmt.Sprintf("Running: %d\n", running))
	})
	u.sub("docker rm -f of all, 20 at a time", func(u *user) {
		ids := u.docker("ps", "-aq").ok().lines()
		const each = 3
		began := time.Now()
		for _, r := range together(u, (len(ids)+each-1)/each, 20, func(i int) []string {
			return append([]string{"rm", "-f"}, ids[i*each:min(len(ids), (i+1)*each)]...)
		}) {
			r.ok()
		}
		u.t.Logf("%d containers removed after %s", len(ids), time.Since(began).Round(time.Millisecond))
		sameList(u.t, "docker ps -a", u.names("-a"), nil)
	})
}
