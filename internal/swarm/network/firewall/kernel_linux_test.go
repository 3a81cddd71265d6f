package firewall

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netns"

	"github.com/skep/skep/internal/swarm/network/loadbalancer"
)

// timeout is only reached if the test hangs.
const timeout = time.Minute

// newHost returns a function that runs others in a new network namespace.
func newHost(t *testing.T) (in func(func())) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("network namespaces need root")
	}
	if _, err := exec.LookPath("iptables"); err != nil {
		t.Skip(err)
	}
	var host netns.NsHandle
	// A locked thread that is not unlocked ends with its goroutine, and with it the namespace
	// that it has entered.
	aside := func(do func()) {
		done := make(chan struct{})
		go func() {
			defer close(done)
			runtime.LockOSThread()
			do()
		}()
		<-done
	}
	aside(func() {
		var err error
		if host, err = netns.New(); err != nil {
			t.Error(err)
		}
	})
	if t.Failed() {
		t.FailNow()
	}
	t.Cleanup(func() { host.Close() })
	return func(do func()) {
		aside(func() {
			if err := netns.Set(host); err != nil {
				t.Error(err)
				return
			}
			do()
		})
	}
}

func TestWatch_repairsWhatAnEngineChangesWhenItStarts(t *testing.T) {
	in := newHost(t)
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	must := func(line string) {
		if _, err := iptables(ctx, strings.Fields(line)...); err != nil {
			t.Error(err)
		}
	}
	in(func() {
		must("-N DOCKER-USER")
		must("-N DOCKER-FORWARD")
	})
	listings := make(chan string, 100)
	ended := make(chan error, 1)
	go in(func() {
		ended <- Watch(ctx, func(bool) bool {
			repaired, err := Admit(ctx)
			if err != nil && ctx.Err() == nil {
				t.Error(err)
			}
			if listing, err := iptables(ctx, "-S", "FORWARD"); err == nil {
				listings <- listing
			}
			return repaired
		})
	})
	becomes := func(want ...string) {
		t.Helper()
		var listing string
		for {
			select {
			case listing = <-listings:
			case <-ctx.Done():
				t.Fatalf("timed out waiting for a change of the chain: got\n%s\nwant %v", listing, want)
			}
			var targets []string
			for _, line := range strings.Split(strings.TrimSpace(listing), "\n")[1:] {
				targets = append(targets, line[strings.LastIndex(line, " ")+1:])
			}
			if strings.Join(targets, " ") == strings.Join(want, " ") {
				return
			}
		}
	}
	becomes("ACCEPT")
	for range 2 { // an engine that starts, and starts again
		in(func() {
			_, _ = iptables(ctx, "-D", "FORWARD", "-j", "DOCKER-FORWARD")
			must("-I FORWARD -j DOCKER-FORWARD")
			_, _ = iptables(ctx, "-D", "FORWARD", "-j", "DOCKER-USER")
			must("-I FORWARD -j DOCKER-USER")
		})
		becomes("DOCKER-USER", "ACCEPT", "DOCKER-FORWARD")
	}
	in(func() { must("-F FORWARD") })
	becomes("ACCEPT")
	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

func TestCheck_findsAndMendsAJumpOfTheEngineAtTheTop(t *testing.T) {
	for name, jumps := range map[string][]string{
		"a second one":                {"DOCKER-USER", "DOCKER-FORWARD"},
		"without a jump to the users": nil,
	} {
		t.Run(name, func(t *testing.T) {
			newHost(t)(func() {
				run := func(args ...string) string {
					out, err := iptables(t.Context(), args...)
					if err != nil {
						t.Error(err)
					}
					return out
				}
				wantTargets := func(want ...string) {
					var got []string
					for _, line := range strings.Split(strings.TrimSpace(run("-S", "FORWARD")), "\n")[1:] {
						got = append(got, line[strings.LastIndex(line, " ")+1:])
					}
					want = append(want, jumps...)
					if !slices.Equal(got, want) {
						t.Errorf("got the targets %v, want %v", got, want)
					}
				}
				run("-N", "DOCKER-USER")
				run("-N", "DOCKER-FORWARD")
				for _, target := range jumps {
					run("-A", "FORWARD", "-j", target)
				}
				if _, err := Admit(t.Context()); err != nil {
					t.Error(err)
				}
				run("-I", "FORWARD", "-j", "DOCKER-FORWARD")
				if Check(t.Context(), true) == nil {
					t.Error("the check finds nothing")
				}
				if err := Check(t.Context(), false); err != nil {
					t.Errorf("after mending: %v", err)
				}
				wantTargets("DOCKER-USER", "ACCEPT", "DOCKER-FORWARD")
				if err := Revoke(t.Context()); err != nil {
					t.Error(err)
				}
				wantTargets("DOCKER-FORWARD")
			})
		})
	}
}

func TestRefused_looksForTheMarkThatTheEngineAccepts(t *testing.T) {
	in := newHost(t)
	word := binaryutil.NativeEndian.PutUint32
	compare := func(mark, mask uint32) []expr.Any {
		return []expr.Any{
			&expr.Meta{Key: expr.MetaKeyMARK, Register: 1},
			&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: word(mask), Xor: word(0)},
			&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: word(mark)},
			&expr.Counter{},
			&expr.Verdict{Kind: expr.VerdictAccept},
		}
	}
	drop := []expr.Any{&expr.Counter{}, &expr.Verdict{Kind: expr.VerdictDrop}}
	for _, row := range []struct {
		name  string
		table string
		rules [][]expr.Any
		want  error
	}{
		{"iptables", "filter", [][]expr.Any{drop}, nil},
		{"nftables, still starting", engineTable, nil, nil},
		{"nftables", engineTable, [][]expr.Any{drop}, ErrRefused},
		{"nftables with the mark", engineTable, [][]expr.Any{compare(loadbalancer.MarkPublished, loadbalancer.MarkPublished), drop}, nil},
		{"nftables with another mark", engineTable, [][]expr.Any{compare(1, 1), drop}, ErrRefused},
	} {
		t.Run(row.name, func(t *testing.T) {
			in(func() {
				conn, err := nftables.New()
				if err != nil {
					t.Error(err)
					return
				}
				table := conn.AddTable(&nftables.Table{Name: row.table, Family: nftables.TableFamilyIPv4})
				chain := conn.AddChain(&nftables.Chain{Name: chainPrefix + "docker0", Table: table})
				for _, r := range row.rules {
					conn.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: r})
				}
				if err := conn.Flush(); err != nil {
					t.Error(err)
				}
				if err := Refused(); !errors.Is(err, row.want) {
					t.Errorf("got %v, want %v", err, row.want)
				}
				conn.DelTable(table)
				if err := conn.Flush(); err != nil {
					t.Error(err)
				}
			})
		})
	}
}
