package authn_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/anypb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/access/users"
	"github.com/skep/skep/internal/swarm/api/authn"
	"github.com/skep/skep/internal/swarm/node"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// follower is a manager that learns of changes only by CatchUp. It has the user ci, which expires after an hour.
type follower struct {
	auth        *authn.Authenticator
	certificate *x509.Certificate // of ci

	mu       sync.Mutex // guards the fields below
	leader   users.Registry
	known    *swarmv1.Resource
	address  string
	cutOff   bool
	inactive error
}

func newFollower(t *testing.T) *follower {
	t.Helper()
	f := &follower{leader: users.Registry{CA: must(users.NewCA(time.Now()))}, address: "10.0.0.1"}
	f.auth = authn.New(f, slog.New(slog.DiscardHandler))
	f.certificate = f.add()
	var running sync.WaitGroup
	running.Go(func() { f.auth.Run(t.Context()) })
	t.Cleanup(running.Wait)
	return f
}

func (f *follower) add() *x509.Certificate {
	_, request, _ := users.NewKey()
	der := must(f.leader.CA.IssueUser("ci", request, time.Now(), time.Hour))
	f.leader.Put(users.Record{
		User: access.User{Name: "ci", Role: access.Viewer}, Added: time.Now(), Expires: time.Now().Add(time.Hour),
		Certificate: users.Fingerprint(der), Host: "swarm.test",
	})
	return must(x509.ParseCertificate(der))
}

func (f *follower) change(change func(*follower)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change(f)
}

func (f *follower) Local() node.Local {
	f.mu.Lock()
	defer f.mu.Unlock()
	return node.Local{NodeAddr: f.address}
}

func (f *follower) Resource(string) (*swarmv1.Resource, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.known, f.inactive
}

func (f *follower) CatchUp(context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.cutOff {
		return errors.New("no leader")
	}
	f.known = &swarmv1.Resource{Payload: &anypb.Any{Value: must(json.Marshal(f.leader))}}
	return nil
}

// request sends a request as ci, and returns its refusal. serve is called with its context if there is none.
func (f *follower) request(ctx context.Context, serve func(context.Context)) (refusal error) {
	r := httptest.NewRequestWithContext(ctx, http.MethodGet, "/events", nil)
	r.TLS = &tls.ConnectionState{PeerCertificates: []*x509.Certificate{f.certificate}}
	f.auth.Wrap(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if access.UserOf(r.Context()).IsAdmin() {
			panic("the request is that of an admin")
		}
		if refusal = access.RefusalOf(r.Context()); refusal == nil {
			serve(r.Context())
		}
	})).ServeHTTP(httptest.NewRecorder(), r)
	return refusal
}

func TestRevocation_endsStreamsAndRefusesRequests(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(*follower)
		after   time.Duration
		refusal string
	}{
		"removed":  {func(f *follower) { f.leader.Remove("ci") }, 0, "removed or replaced"},
		"replaced": {func(f *follower) { f.add() }, 0, "removed or replaced"},
		"expired":  {func(*follower) {}, 59 * time.Minute, "expired at"},
		"demoted":  {func(f *follower) { f.inactive = node.ErrWorker }, 0, "Worker nodes"},
		"locked":   {func(f *follower) { f.inactive = node.ErrLocked }, 0, "needs to be unlocked"},
		"cut off":  {func(f *follower) { f.cutOff = true }, 10 * time.Second, "majority"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFollower(t)
				refusal := f.request(t.Context(), func(ctx context.Context) {
					select {
					case <-ctx.Done():
						t.Fatal("the stream of a valid user has ended")
					case <-time.After(time.Minute):
					}
					f.change(c.change)
					began := time.Now()
					select {
					case <-ctx.Done():
					case <-time.After(2 * time.Hour):
					}
					if took := time.Since(began); (took - c.after).Abs() > time.Second {
						t.Errorf("the stream has ended after %v, want %v", took, c.after)
					}
				})
				if refusal != nil {
					t.Fatal(refusal)
				}
				refusal = f.request(t.Context(), func(context.Context) {})
				if refusal == nil || !strings.Contains(refusal.Error(), c.refusal) {
					t.Errorf("the next request gets %v", refusal)
				}
			})
		})
	}
}

func TestWrap_knowsOfARemovalAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFollower(t)
		if err := f.request(t.Context(), func(context.Context) {}); err != nil {
			t.Fatal(err)
		}
		f.change(func(f *follower) { f.leader.Remove("ci") })
		_ = f.request(t.Context(), func(context.Context) { t.Error("a removed user is served") })
	})
}

func TestWrap_waitsForAnElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFollower(t)
		f.change(func(f *follower) { f.cutOff = true })
		time.AfterFunc(3*time.Second, func() { f.change(func(f *follower) { f.cutOff = false }) })
		if err := f.request(t.Context(), func(context.Context) {}); err != nil {
			t.Error(err)
		}
	})
}

func TestWrap_waitsForAMajorityOnlyOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFollower(t)
		f.change(func(f *follower) { f.cutOff = true })
		for _, want := range []time.Duration{10 * time.Second, time.Second / 2} {
			began := time.Now()
			if err := f.request(t.Context(), func(context.Context) {}); err == nil || time.Since(began) != want {
				t.Errorf("got %v after %v, want a refusal after %v", err, time.Since(began), want)
			}
		}
	})
}

func TestWrap_refusesAClientWithoutACredential(t *testing.T) {
	newFollower(t).auth.Wrap(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if access.RefusalOf(r.Context()) == nil {
			t.Error("the request has no refusal")
		}
	})).ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/info", nil))
}

// verifyServer reports whether a client accepts the server's certificate for a host.
func (f *follower) verifyServer(config *tls.Config, host string) error {
	near, far := net.Pipe()
	var server sync.WaitGroup
	defer server.Wait()
	defer near.Close()
	server.Go(func() { _ = tls.Server(far, config).Handshake(); _ = far.Close() })
	roots := x509.NewCertPool()
	roots.AddCert(must(x509.ParseCertificate(f.leader.CA.Certificate)))
	result := errors.New("the server has sent no certificate")
	_ = tls.Client(near, &tls.Config{InsecureSkipVerify: true, VerifyConnection: func(s tls.ConnectionState) error {
		_, result = s.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: roots, DNSName: host})
		return near.Close()
	}}).Handshake()
	return result
}

func TestTLS_followsAddressesAndRenews(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFollower(t)
		config := f.auth.TLS([]string{"", "0.0.0.0", "m1"})
		check := func(want map[string]bool) {
			t.Helper()
			for host, valid := range want {
				if err := f.verifyServer(config, host); (err == nil) != valid {
					t.Errorf("%s: got %v, want valid=%v", host, err, valid)
				}
			}
		}
		check(map[string]bool{"m1": true, "swarm.test": true, "10.0.0.1": true, "10.0.0.2": false, "other.test": false})
		f.change(func(f *follower) { f.address = "10.0.0.2" })
		check(map[string]bool{"10.0.0.1": false, "10.0.0.2": true})
		<-time.After(2 * users.ServerLifetime)
		check(map[string]bool{"m1": true})
	})
}
