package driver

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/docker/go-plugins-helpers/network"
)

func TestNetworkOf_parsesTheEnginesRequest(t *testing.T) {
	r := created("e1", "red", "4097")
	r.Options[genericOptions].(map[string]any)[OptionSealed] = ""
	r.Options[genericOptions].(map[string]any)[OptionMTU] = "1400"
	n, err := networkOf(r)
	must(t, err)
	subnets := []Subnet{
		{netip.MustParsePrefix("10.0.0.0/24"), netip.MustParseAddr("10.0.0.1")},
		{netip.MustParsePrefix("fd00::/64"), netip.MustParseAddr("fd00::1")},
	}
	if n.ID != "red" || n.Engine != "e1" || n.VNI != 4097 || n.MTU != 1400 || !n.Sealed || !slices.Equal(n.Subnets, subnets) {
		t.Errorf("networkOf returned %+v", n)
	}
}

func TestNetworkOf_rejectsInvalidRequests(t *testing.T) {
	for _, c := range []struct {
		name string
		harm func(r *network.CreateNetworkRequest, options map[string]any)
		want string
	}{
		{"made by hand", func(r *network.CreateNetworkRequest, _ map[string]any) { r.Options = nil }, "docker network create --driver overlay"},
		{"options of another kind", func(r *network.CreateNetworkRequest, _ map[string]any) { r.Options[genericOptions] = 5 }, "belong to a swarm"},
		{"no ID", func(_ *network.CreateNetworkRequest, o map[string]any) { delete(o, OptionNetwork) }, "belong to a swarm"},
		{"no VXLAN ID", func(_ *network.CreateNetworkRequest, o map[string]any) { delete(o, OptionVNI) }, `"" is no VXLAN ID`},
		{"VXLAN ID 0", func(_ *network.CreateNetworkRequest, o map[string]any) { o[OptionVNI] = "0" }, `"0" is no VXLAN ID`},
		{"a VXLAN ID of 25 bits", func(_ *network.CreateNetworkRequest, o map[string]any) { o[OptionVNI] = "16777216" }, `"16777216" is no VXLAN ID`},
		{"a small MTU", func(_ *network.CreateNetworkRequest, o map[string]any) { o[OptionMTU] = "100" }, `"100" is no MTU between 576 and 65535`},
		{"an MTU that is not a number", func(_ *network.CreateNetworkRequest, o map[string]any) { o[OptionMTU] = "big" }, `"big" is no MTU`},
		{"an invalid subnet", func(r *network.CreateNetworkRequest, _ map[string]any) { r.IPv4Data[0].Pool = "10.0.0.0" }, "subnet: "},
		{"no subnet", func(r *network.CreateNetworkRequest, _ map[string]any) { r.IPv6Data[0] = nil }, "subnet: "},
		{"an invalid gateway", func(r *network.CreateNetworkRequest, _ map[string]any) { r.IPv6Data[0].Gateway = "fd00::" }, "gateway: "},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := created("e1", "red", "4097")
			c.harm(r, r.Options[genericOptions].(map[string]any))
			if n, err := networkOf(r); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, error %v; want the error %q", n, err, c.want)
			}
		})
	}
}

func FuzzHandler(f *testing.F) {
	n := newNode(f)
	n.cfg.Addresses = &swarm{take: func(context.Context, netip.Addr) ([]netip.Addr, error) { return nil, errors.New("no manager") }}
	n.start()
	n.create("e1", "red", "4097")
	handler := n.handler()
	for _, call := range []string{
		"NetworkDriver.CreateNetwork", "NetworkDriver.DeleteNetwork", "NetworkDriver.CreateEndpoint", "NetworkDriver.DeleteEndpoint",
		"NetworkDriver.Join", "NetworkDriver.Leave", "NetworkDriver.EndpointOperInfo", "NetworkDriver.DiscoverNew", "Plugin.Activate",
		"IpamDriver.RequestPool", "IpamDriver.ReleasePool", "IpamDriver.RequestAddress", "IpamDriver.ReleaseAddress", "Unknown",
	} {
		for _, body := range []string{
			"", "{", "null", "[]", "{}", `{"NetworkID": "e1", "EndpointID": "", "Interface": {"Address": "10.0.0.5/24"}, "IPv4Data": [null]}`,
			`{"NetworkID": "e2", "Options": {"com.docker.network.generic": {"skep.network": "blue", "skep.vni": "5"}}, "IPv4Data": [null]}`,
			`{"PoolID": "red 10.0.0.0/24", "Address": "10.0.0.5"}`, `{"PoolID": "red fd00::/64"}`, `{"NetworkID": "e1", "EndpointID": ""}`,
		} {
			f.Add("/"+call, body)
		}
	}
	f.Fuzz(func(t *testing.T, path, body string) {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", strings.NewReader(body))
		r.URL.Path = path
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, r)
		switch w.Code {
		case http.StatusOK, http.StatusInternalServerError:
			if !json.Valid(w.Body.Bytes()) {
				t.Errorf("%s: the response is no valid JSON: %q", path, w.Body)
			}
		case http.StatusBadRequest, http.StatusNotFound, http.StatusMovedPermanently, http.StatusTemporaryRedirect:
		default:
			t.Errorf("%s: got the unexpected status %d", path, w.Code)
		}
	})
}

func TestListen_rejectsASecondProcess(t *testing.T) {
	dir, err := os.MkdirTemp("", "skep")
	must(t, err)
	defer os.RemoveAll(dir)
	must(t, os.WriteFile(filepath.Join(dir, Name+".sock"), nil, 0o600)) // of a process that was killed
	l, err := Listen(dir)
	must(t, err)
	defer l.Close()
	if second, err := Listen(dir); err == nil {
		second.Close()
		t.Error("two processes can serve the same engine")
	}
}

func TestHandler_limitsTheSizeOfRequests(t *testing.T) {
	w := httptest.NewRecorder()
	body := strings.NewReader(`{"NetworkID": "` + strings.Repeat("x", maxRequest) + `"}`)
	(&Driver{}).handler().ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/NetworkDriver.CreateNetwork", body))
	if w.Code != http.StatusBadRequest || body.Len() == 0 {
		t.Errorf("a request of more than %d bytes: got status %d, want 400", maxRequest, w.Code)
	}
}
