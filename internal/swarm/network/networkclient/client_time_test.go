package networkclient

import (
	"context"
	"net"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/lib/backoff"
)

func TestClient_switchesManagerAfterSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newManager(t)
		follow(t, Config{Connect: m.connect})
		c := <-m.calls
		c.send(firstResponse("one", update(5, true, "a")))
		for range 10 {
			time.Sleep(time.Second)
			must(t, c.Send(&skepv1.FollowResponse{}))
		}
		began := time.Now()
		if c = <-m.calls; c.first.GetVersions()["red"] != 5 {
			t.Errorf("the first request to the next manager is %v, want version 5 of the network red", c.first)
		}
		if took := time.Since(began); took < silenceLimit || took > silenceLimit+2*minPause {
			t.Errorf("the client switched managers after %v, want about %v", took, silenceLimit)
		}
		if !slices.Equal(m.results, []bool{false}) {
			t.Errorf("the connection was reported as %v, want [false]", m.results)
		}
	})
}

func TestClient_doublesTheTimeoutForASlowManager(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newManager(t)
		follow(t, Config{Connect: m.connect})
		<-m.calls
		for _, want := range []time.Duration{answerLimit, 2 * answerLimit, 4 * answerLimit} {
			began := time.Now()
			c := <-m.calls
			if took := time.Since(began); took < want || took > want+maxPause {
				t.Errorf("the client waited for %v, want %v", took, want)
			}
			if want == 4*answerLimit {
				c.send(firstResponse("one"))
			}
		}
	})
}

func TestClient_retriesSoonWhenNoManagerIsReachable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tries := 0
		f := follow(t, Config{Connect: func(ctx context.Context) (*grpc.ClientConn, func(bool), error) {
			tries++
			<-ctx.Done()
			return nil, nil, ctx.Err()
		}})
		time.Sleep(8 * time.Second)
		f.stop()
		if tries < 10 || tries > 12 {
			t.Errorf("the client tried %d times in 8 s, want 10 to 12", tries)
		}
	})
}

func TestClient_backsOffFromManagersThatRefuse(t *testing.T) {
	for keepalive, most := range map[uint32]int{0: 900, 4000: 300} {
		synctest.Test(t, func(t *testing.T) {
			m := newManager(t)
			f := follow(t, Config{Connect: m.connect})
			c := <-m.calls
			c.send(&skepv1.FollowResponse{Epoch: "one", KeepaliveMs: keepalive})
			calls := 0
			for began := time.Now(); time.Since(began) < 10*time.Minute; calls++ {
				c.result <- status.Error(codes.Unavailable, "no leader")
				c = <-m.calls
			}
			if calls > most {
				t.Errorf("keepalive %d ms: got %d calls in ten minutes, want at most %d", keepalive, calls, most)
			}
			f.stop()
		})
	}
}

func TestClient_appliesThePartsOfAMessageTogether(t *testing.T) {
	for parts, want := range map[int]uint64{9: 5, 10: 7} {
		synctest.Test(t, func(t *testing.T) {
			m := newManager(t)
			follow(t, Config{Connect: m.connect})
			c := <-m.calls
			first := firstResponse("one", update(5, true, "a"))
			c.send(first)
			for i := 1; i <= parts; i++ { // together they take longer than silenceLimit
				part := messageWith(update(6, false, "b"))
				part.More = true
				if i == 10 {
					part = messageWith(update(7, false, "c"))
				}
				time.Sleep(time.Second)
				must(t, c.Send(part))
			}
			got := (<-m.calls).first
			if got.GetVersions()["red"] != want {
				t.Errorf("after %d of 10 parts, the next manager got %v, want version %d", parts, got, want)
			}
		})
	}
}

// The last change of many must not stay in memory only: this process may be killed.
func TestClient_storesEachChangeWithinItsLimit(t *testing.T) {
	path := filepath.Join(t.TempDir(), "members")
	synctest.Test(t, func(t *testing.T) {
		m := newManager(t)
		follow(t, Config{Connect: m.connect, Path: path})
		c := <-m.calls
		c.send(firstResponse("one", update(5, true, "a")))
		c.send(messageWith(update(6, false, "b")))
		for range int(saveEvery/time.Second) + 1 {
			time.Sleep(time.Second)
			must(t, c.Send(&skepv1.FollowResponse{}))
		}
		synctest.Wait()
		later := New(Config{Path: path})
		if later.restore(); later.state["red"] == nil || later.state["red"].Version != 6 {
			t.Errorf("after %v the file contains the state %v, want version 6", saveEvery, later.state["red"])
		}
	})
}

func TestClient_waitsLongerIfTheManagerSaysSo(t *testing.T) {
	for keepalive, want := range map[uint32]time.Duration{4000: 10 * time.Second, 1 << 31: maxAnswer} {
		synctest.Test(t, func(t *testing.T) {
			m := newManager(t)
			follow(t, Config{Connect: m.connect})
			c := <-m.calls
			first := firstResponse("one")
			first.KeepaliveMs = keepalive
			c.send(first)
			began := time.Now()
			<-m.calls
			if took := time.Since(began); !c.first.GetPatient() || took < want || took > want+want/4 {
				t.Errorf("the client switched managers after %v, want about %v", took, want)
			}
		})
	}
}

func TestClient_givesAnOverloadedManagerMoreTimeForTheConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, tries := newManager(t), 0
		slowly := func(ctx context.Context, _ string) (net.Conn, error) {
			if err := backoff.Sleep(ctx, 4*time.Second); err != nil {
				return nil, err
			}
			return m.net.DialContext(ctx)
		}
		follow(t, Config{Connect: func(context.Context) (*grpc.ClientConn, func(bool), error) {
			if tries++; tries == 10 {
				t.Error("the client keeps starting over")
				return m.connect(t.Context())
			}
			conn, err := grpc.NewClient("passthrough:manager",
				grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(slowly))
			return conn, func(bool) { _ = conn.Close() }, err
		}})
		<-m.calls
	})
}

func TestClient_doesNotStartOverSoonInALargeSwarm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, tries := newManager(t), 0
		f := follow(t, Config{Connect: func(ctx context.Context) (*grpc.ClientConn, func(bool), error) {
			if tries++; tries == 1 {
				return m.connect(ctx)
			}
			<-ctx.Done()
			return nil, nil, ctx.Err()
		}})
		c := <-m.calls
		c.send(firstResponse("one"))
		must(t, c.Send(&skepv1.FollowResponse{KeepaliveMs: 4000})) // the swarm has grown
		time.Sleep(38 * time.Second)
		f.stop()
		if tries != 4 {
			t.Errorf("the client tried %d times in 38 s, want 4: each for 10 s", tries)
		}
	})
}
