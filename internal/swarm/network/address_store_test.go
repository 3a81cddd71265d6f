//go:build linux

package network

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// manager is a manager that allocates and releases addresses.
type manager struct {
	skepv1.UnimplementedAttachmentsServer
	swarmv1.UnimplementedResourceAllocatorServer
	net      *bufconn.Listener
	attach   func(*skepv1.AttachRequest) (*skepv1.AttachResponse, error)
	released chan string           // IDs of released attachments
	name     error                 // the response to Name
	detach   func(id string) error // the response to a release; nil for success

	mu      sync.Mutex // guards what follows
	results []bool     // what connections were reported as
}

func newManager(t testing.TB) *manager {
	m := &manager{net: bufconn.Listen(1 << 16), released: make(chan string, 10)}
	server := grpc.NewServer()
	skepv1.RegisterAttachmentsServer(server, m)
	swarmv1.RegisterResourceAllocatorServer(server, m)
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(m.net) })
	t.Cleanup(func() {
		server.Stop()
		serving.Wait()
	})
	return m
}

func (m *manager) Attach(_ context.Context, r *skepv1.AttachRequest) (*skepv1.AttachResponse, error) {
	return m.attach(r)
}

func (m *manager) Name(context.Context, *skepv1.NameRequest) (*skepv1.NameResponse, error) {
	return &skepv1.NameResponse{}, m.name
}

func (m *manager) DetachNetwork(_ context.Context, r *swarmv1.DetachNetworkRequest) (*swarmv1.DetachNetworkResponse, error) {
	m.released <- r.GetAttachmentId()
	if m.detach == nil {
		return &swarmv1.DetachNetworkResponse{}, nil
	}
	return &swarmv1.DetachNetworkResponse{}, m.detach(r.GetAttachmentId())
}

func (m *manager) connect(context.Context) (*grpc.ClientConn, func(bool), error) {
	conn, err := grpc.NewClient("passthrough:manager", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return m.net.DialContext(ctx) }))
	return conn, func(good bool) {
		_ = conn.Close()
		m.mu.Lock()
		defer m.mu.Unlock()
		m.results = append(m.results, good)
	}, err
}

func open(t testing.TB, path string) *addressStore {
	t.Helper()
	g, err := openAddressStore(path, slog.New(slog.DiscardHandler))
	must(t, err)
	return g
}

// startRelease runs the release of freed addresses until stop is called.
func startRelease(t testing.TB, g *addressStore) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { g.run(ctx) })
	stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(stop)
	return stop
}

var four, six = netip.MustParseAddr("10.0.0.5"), netip.MustParseAddr("fd00::5")

func allocatePair(*skepv1.AttachRequest) (*skepv1.AttachResponse, error) {
	return &skepv1.AttachResponse{AttachmentId: "a1", Addresses: []string{"10.0.0.5/24", "fd00::5/64"}}, nil
}

func TestAddressStore_knowsTheAddressesOfCurrentTasks(t *testing.T) {
	g := open(t, filepath.Join(t.TempDir(), "given"))
	task := func(id string) *swarmv1.Task {
		red := &swarmv1.Network{Id: "red"}
		return &swarmv1.Task{Id: id, Networks: []*swarmv1.NetworkAttachment{{Network: red, Addresses: []string{"10.0.0.5/24", "fd00::5/64", "none"}}}}
	}
	g.addTask(task("old"))
	if !g.Known("red", four) || !g.Known("red", six) || g.Known("blue", four) || g.Known("red", netip.MustParseAddr("10.0.0.6")) {
		t.Errorf("Known returns wrong results for a task of the network red: %v", g.tasks)
	}
	g.addTask(task("new"))
	if g.removeTask("old"); !g.Known("red", four) {
		t.Error("removing the old task removed the new task's address")
	}
	if g.removeTask("new"); g.Known("red", four) {
		t.Errorf("the address of a removed task is still known: %v", g.tasks)
	}
}

func TestAddressStore_allocatesAddressesAndReleasesThemOnce(t *testing.T) {
	m := newManager(t)
	var asked []string
	m.attach = func(r *skepv1.AttachRequest) (*skepv1.AttachResponse, error) {
		asked = append(asked, r.GetNetworkId()+" "+strings.Join(r.GetAddresses(), " "))
		return allocatePair(r)
	}
	g := open(t, filepath.Join(t.TempDir(), "given"))
	g.setConnect(m.connect)
	all, err := g.Take(t.Context(), "red", four)
	must(t, err)
	if !slices.Equal(all, []netip.Addr{four, six}) || !slices.Equal(asked, []string{"red 10.0.0.5"}) || !g.holds("a1") {
		t.Errorf("got requests %q and addresses %v, want one request and a pair of addresses", asked, all)
	}
	stop := startRelease(t, g)
	g.Free("red", netip.MustParseAddr("10.0.0.1")) // a gateway, which has no attachment
	g.Free("red", four)
	g.Free("red", six)
	if got := <-m.released; got != "a1" || g.Known("red", six) {
		t.Errorf("got the released attachment %q, want a1", got)
	}
	stop()
	if len(m.released) != 0 {
		t.Error("the attachment was released twice")
	}
}

func TestAddressStore_replacesAnAttachmentToAddAFixedAddress(t *testing.T) {
	m := newManager(t)
	m.attach = allocatePair
	g := open(t, filepath.Join(t.TempDir(), "given"))
	g.setConnect(m.connect)
	_, err := g.Take(t.Context(), "red", netip.Addr{})
	must(t, err)
	refusals := 1
	m.attach = func(r *skepv1.AttachRequest) (*skepv1.AttachResponse, error) {
		if len(m.released) == 0 || !slices.Equal(r.GetAddresses(), []string{"10.0.0.5", "fd00::99"}) {
			t.Errorf("got a request for %v after %d releases", r.GetAddresses(), len(m.released))
		}
		if refusals > 0 { // the leader has not freed the IPv4 address yet
			refusals--
			return nil, status.Error(codes.ResourceExhausted, "address is in use")
		}
		return &skepv1.AttachResponse{AttachmentId: "a2", Addresses: []string{"10.0.0.5/24", "fd00::99/64"}}, nil
	}
	fixed := netip.MustParseAddr("fd00::99")
	must(t, g.Replace(t.Context(), "red", four, fixed))
	if g.holds("a1") || !g.holds("a2") {
		t.Errorf("got the attachments %v, want only a2", g.attachments)
	}
	m.attach = func(*skepv1.AttachRequest) (*skepv1.AttachResponse, error) {
		return nil, status.Error(codes.PermissionDenied, "not attachable")
	}
	err = g.Replace(t.Context(), "red", four, six)
	if err == nil || !strings.Contains(err.Error(), "not attachable") || len(g.attachments) != 0 {
		t.Errorf("after a refusal: got error %v and the attachments %v, want its reason and none", err, g.attachments)
	}
}

func TestAddressStore_returnsWhyAllocationFailed(t *testing.T) {
	g := open(t, filepath.Join(t.TempDir(), "given"))
	if _, err := g.Take(t.Context(), "red", netip.Addr{}); err == nil || !strings.Contains(err.Error(), "part of no swarm") {
		t.Errorf("Take without a swarm: got error %v", err)
	}
	m := newManager(t)
	g.setConnect(m.connect)
	for _, c := range []struct {
		name, want string
		answer     *skepv1.AttachResponse
		err        error
		good       bool // the manager, not the answer
	}{
		{"refused", "it is not attachable", nil, status.Error(codes.FailedPrecondition, "it is not attachable"), true},
		{"no leader", "no leader", nil, status.Error(codes.Unavailable, "no leader"), false},
		{"an invalid address", `"here", which is not an address`, &skepv1.AttachResponse{AttachmentId: "a1", Addresses: []string{"here"}}, nil, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			m.attach = func(*skepv1.AttachRequest) (*skepv1.AttachResponse, error) { return c.answer, c.err }
			m.results = nil
			if _, err := g.Take(t.Context(), "red", netip.Addr{}); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got error %v, want %q", err, c.want)
			}
			if !slices.Equal(m.results, []bool{c.good}) {
				t.Errorf("the connection was reported as %v, want %v", m.results, []bool{c.good})
			}
		})
	}
}

func TestAddressStore_releasesFreedAddressesAfterARestart(t *testing.T) {
	path := filepath.Join(t.TempDir(), "given")
	m := newManager(t)
	m.attach = allocatePair
	g := open(t, path)
	g.setConnect(m.connect)
	_, err := g.Take(t.Context(), "red", netip.Addr{})
	must(t, err)
	if g = open(t, path); !g.holds("a1") || g.Known("red", six) {
		t.Error("after a restart: the container's addresses are missing or belong to a task")
	}
	g.setConnect(m.connect)
	g.Free("red", four)
	// A container that restarts requests its previous address.
	if again, err := g.Take(t.Context(), "red", four); err != nil || !slices.Equal(again, []netip.Addr{four, six}) || !g.holds("a1") {
		t.Errorf("Take of the previous address: got %v, %v", again, err)
	}
	g.Free("red", four)
	g = open(t, path)
	g.setConnect(m.connect)
	stop := startRelease(t, g)
	if got := <-m.released; got != "a1" {
		t.Errorf("got the released attachment %q, want a1", got)
	}
	stop()
	must(t, os.WriteFile(path, []byte(`{"a1": {"I`), 0o600))
	if _, err := openAddressStore(path, nil); err == nil || !strings.Contains(err.Error(), path) {
		t.Errorf("a damaged file: got error %v, want one with its path", err)
	}
}

func TestOpenAddressStore_readsVersion1(t *testing.T) {
	s, err := openAddressStore("testdata/v1.json", slog.New(slog.DiscardHandler))
	must(t, err)
	a := s.findAttachment(networkAddr{"1x3twb9mcao1tz1b5qu4s6n17", netip.MustParseAddr("10.20.0.99")})
	if a == nil || a.ID != "pz4lga6agy1ozf1te7jh32lqc" || !s.holds(a.ID) {
		t.Errorf("found %+v", a)
	}
}

func TestWarnings_showWhatTheManagersHaveRefused(t *testing.T) {
	m := newManager(t)
	m.attach, m.name = allocatePair, status.Error(codes.InvalidArgument, "too many aliases")
	p := &DataPlane{node: "n1", addresses: open(t, filepath.Join(t.TempDir(), "given"))}
	p.addresses.setConnect(m.connect)
	_, err := p.addresses.Take(t.Context(), "red", netip.Addr{})
	must(t, err)
	_ = p.Name(t.Context(), "a1", "proxy", nil)
	if got := p.Warnings(); len(got) != 1 || got[0] != "Other nodes cannot resolve container proxy: too many aliases" {
		t.Errorf("got the warnings %q for refused names", got)
	}
	m.name = nil
	must(t, p.Name(t.Context(), "a1", "proxy", nil))
	if got := p.Warnings(); len(got) != 0 {
		t.Errorf("got the warnings %q for accepted names", got)
	}
	keyless := networkWith()
	keyless.Hosts["n1"] = &skepv1.Host{Id: "n1", Tunnel: four.AsSlice()}
	p.networks = map[string]*networkView{"red": viewOf(keyless)}
	if got := p.Warnings(); len(got) != 1 {
		t.Errorf("got the warnings %q for a refused key, want one", got)
	}
}
