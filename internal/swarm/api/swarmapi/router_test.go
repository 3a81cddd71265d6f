package swarmapi_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	api "github.com/moby/moby/api/types/swarm"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/dockerapi/routertest"
	"github.com/skep/skep/internal/swarm/api/swarmapi"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/node"
	"github.com/skep/skep/internal/swarm/node/swarmtest"
	"github.com/skep/skep/internal/testing/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

const otherNode = "m48zzzzzzzzzzzzzzzzzzzzzz"

// harness is an API server for a node.
type harness struct {
	*routertest.Harness
	node *swarmtest.Node
	t    *testing.T
}

func open(t *testing.T) *harness {
	t.Helper()
	node := swarmtest.New(t)
	d := &harness{node: node, t: t, Harness: routertest.Open(t, dockerapi.Options{
		APIVersion: func() apiversion.Version { return apiversion.Max },
	}, swarmapi.New(node, nil))}
	d.Header = http.Header{"Content-Type": {"application/json"}}
	return d
}

// openWithSwarm returns the API server of a swarm's only manager.
func openWithSwarm(t *testing.T) *harness {
	t.Helper()
	d := open(t)
	d.Want("POST", "/swarm/init", strings.NewReader(`{}`), 200, `"`+swarmtest.NodeID+`"`)
	return d
}

// ask sends a request, checks the response's status, and decodes its body.
func ask[T any](d *harness, method, path, body string, status int) T {
	d.t.Helper()
	var out T
	got, text := d.Call(method, path, strings.NewReader(body))
	if got != status {
		d.t.Fatalf("%s %s: %d %s, want %d", method, path, got, text, status)
	}
	if text != "" {
		if err := json.Unmarshal([]byte(text), &out); err != nil {
			d.t.Fatalf("%s %s: %v in %s", method, path, err, text)
		}
	}
	return out
}

func message(text string) string {
	b, _ := json.Marshal(text)
	return `{"message":` + string(b) + `}`
}

func TestRoutes_reportMissingManager(t *testing.T) {
	d := open(t)
	for name, why := range map[string]error{
		"in no swarm": swarmtest.ErrNoManager,
		"locked":      errdefs.ErrUnavailable.WithMessage("Swarm is encrypted and needs to be unlocked before it can be used."),
	} {
		t.Run(name, func(t *testing.T) {
			d.node.Set(node.Local{}, why)
			for _, route := range []string{
				"GET /swarm", "POST /swarm/update?version=1", "GET /swarm/unlockkey", "GET /nodes", "GET /nodes/x", "POST /nodes/x/update?version=1",
				"DELETE /nodes/x", "GET /secrets", "POST /secrets/create", "GET /configs", "DELETE /configs/x",
				"GET /services", "POST /services/create", "GET /services/x", "GET /tasks",
				"GET /skep/volumes", "POST /skep/volumes/x/give-up",
			} {
				method, path, _ := strings.Cut(route, " ")
				d.Want(method, path, nil, 503, message(why.Error()))
			}
		})
	}
}

func TestInit_forwardsParameters(t *testing.T) {
	d := open(t)
	d.Want("POST", "/v1.41/swarm/init", strings.NewReader(`{"ListenAddr":"0.0.0.0:2377","AdvertiseAddr":"eth0","DataPathPort":7777,"AutoLockManagers":true,
		"Availability":"drain","DefaultAddrPool":["20.20.0.0/16"],"SubnetSize":26,"Spec":{"Labels":null,"CAConfig":{"NodeCertExpiry":3600000000000}}}`), 200, `"`+swarmtest.NodeID+`"`)
	got := d.node.Inited
	if got.ListenAddr != "0.0.0.0:2377" || got.AdvertiseAddr != "eth0" || got.DataPathPort != 7777 || got.SubnetSize != 26 ||
		got.Availability != swarmv1.NodeSpec_DRAIN || strings.Join(got.AddressPools, " ") != "20.20.0.0/16" ||
		!got.Spec.GetEncryptionConfig().GetAutoLockManagers() || got.Spec.GetCaConfig().GetNodeCertExpiry().AsDuration().Hours() != 1 ||
		got.Spec.GetRaft().GetElectionTick() != 10 {
		t.Errorf("got %+v", got)
	}
	d.Want("POST", "/swarm/init", strings.NewReader(`{}`), 503, message(`This node is already part of a swarm. Use "docker swarm leave" to leave this swarm and join another one.`))
}

func TestInit_rejectsInvalidParameters(t *testing.T) {
	d := open(t)
	for body, why := range map[string]string{
		`{"Spec":{"Name":"mine"}}`:                                 `swarm spec must be named "default"`,
		`{"Availability":"lazy"}`:                                  `invalid Availability: "lazy"`,
		`{"SubnetSize":30}`:                                        `subnet size is out of range: 30`,
		`{"DataPathPort":80}`:                                      `Datapath port number is not in valid range (1024-49151) : 80`,
		`{"DefaultAddrPool":["1.0.0.0/28"],"SubnetSize":24}`:       `invalid CIDR: "1.0.0.0/28". Subnet size is too small for pool: 24`,
		`{"Spec":{"Raft":{"ElectionTick":1,"HeartbeatTick":1}}}`:   `invalid Raft ticks: ElectionTick (1) must be greater than HeartbeatTick (1)`,
		`{"Spec":{"CAConfig":{"ExternalCAs":[{"Protocol":"x"}]}}}`: `invalid protocol: "x"`,
	} {
		d.Want("POST", "/swarm/init", strings.NewReader(body), 400, message(why))
	}
}

func TestInit_limitsLabels(t *testing.T) {
	body := `{"Spec":{"Labels":{"a":"` + strings.Repeat("x", 256<<10) + `"}}}`
	refusal := ask[map[string]string](open(t), "POST", "/swarm/init", body, http.StatusBadRequest)
	if !strings.Contains(refusal["message"], "can have at most") {
		t.Errorf("the error is %v", refusal)
	}
}

func TestSwarm_showsTokensAndNoKeys(t *testing.T) {
	d := openWithSwarm(t)
	_, text := d.Call("GET", "/swarm", nil)
	if strings.Contains(text, "PRIVATE KEY") {
		t.Error("the response contains a private key")
	}
	got := ask[api.Swarm](d, "GET", "/swarm", "", 200)
	if !strings.HasPrefix(got.JoinTokens.Worker, "SWMTKN-1-") || !strings.HasPrefix(got.JoinTokens.Manager, "SWMTKN-1-") ||
		got.ID != swarmtest.ClusterID || got.Version.Index == 0 || got.CreatedAt.IsZero() || len(got.TLSInfo.CertIssuerSubject) == 0 ||
		got.SubnetSize != 24 || got.DataPathPort != 4789 || len(got.DefaultAddrPool) != 1 {
		t.Errorf("got %+v", got)
	}
}

func TestUpdate_rotatesTokensAndLocks(t *testing.T) {
	d := openWithSwarm(t)
	before := ask[api.Swarm](d, "GET", "/swarm", "", 200)
	spec, _ := json.Marshal(before.Spec)
	at := func(s api.Swarm) string { return "/swarm/update?version=" + s.Version.String() }
	ask[struct{}](d, "POST", at(before)+"&rotateWorkerToken=true&rotateManagerToken=false&rotateManagerUnlockKey=false", string(spec), 200)
	after := ask[api.Swarm](d, "GET", "/swarm", "", 200)
	if after.JoinTokens.Worker == before.JoinTokens.Worker || after.JoinTokens.Manager != before.JoinTokens.Manager {
		t.Errorf("want only the worker's token to change: got %v, then %v", before.JoinTokens, after.JoinTokens)
	}
	d.Want("GET", "/swarm/unlockkey", nil, 200, `{"UnlockKey":""}`)
	ask[struct{}](d, "POST", at(after), `{"EncryptionConfig":{"AutoLockManagers":true}}`, 200)
	if key := ask[api.UnlockKeyResponse](d, "GET", "/swarm/unlockkey", "", 200); !strings.HasPrefix(key.UnlockKey, "SWMKEY-1-") {
		t.Errorf("got %q", key.UnlockKey)
	}
	if status, text := d.Call("POST", at(before), strings.NewReader(string(spec))); status != 500 || !strings.Contains(text, "update out of sequence") {
		t.Errorf("update with an old version: got %d %s", status, text)
	}
	d.Want("POST", "/swarm/update?version=x", strings.NewReader(`{}`), 400, message(`invalid swarm version 'x': strconv.ParseUint: parsing "x": invalid syntax`))
	d.Want("POST", "/swarm/update?version=1&rotateWorkerToken=maybe", strings.NewReader(`{}`), 400, message(`invalid value for rotateWorkerToken: maybe`))
}

func TestJoinLeaveUnlock_callNode(t *testing.T) {
	d := open(t)
	d.Want("POST", "/swarm/leave", nil, 503, message("This node is not part of a swarm"))
	d.Want("POST", "/swarm/join", strings.NewReader(`{}`), 400, message("at least 1 RemoteAddr is required to join"))
	d.Want("POST", "/swarm/join", strings.NewReader(`{"RemoteAddrs":["n1:2377"],"JoinToken":"SWMTKN-1-x","Availability":"pause"}`), 200, "")
	if got := d.node.Joined; got.Token != "SWMTKN-1-x" || got.RemoteAddrs[0] != "n1:2377" || got.Availability != swarmv1.NodeSpec_PAUSE {
		t.Errorf("got %+v", got)
	}
	d.node.Set(node.Local{State: node.Locked}, errdefs.ErrUnauthenticated.WithMessage("swarm could not be unlocked: invalid key provided"))
	d.Want("POST", "/swarm/unlock", strings.NewReader(`{"UnlockKey":"SWMKEY-1-x"}`), 401, message("swarm could not be unlocked: invalid key provided"))
	d.Want("POST", "/swarm/leave?force=1", nil, 200, "")
	if d.node.Unlocked != "SWMKEY-1-x" || !d.node.Left {
		t.Errorf("the node received the unlock key %q and Leave: %v; want SWMKEY-1-x and true", d.node.Unlocked, d.node.Left)
	}
}

func TestListen_movesTheManager(t *testing.T) {
	d := open(t)
	const body = `{"ListenAddr":"0.0.0.0:2377","AdvertiseAddr":"10.210.0.11"}`
	d.Want("POST", "/swarm/listen", strings.NewReader(body), 503, message(swarmtest.ErrNoManager.Error()))
	d.Want("POST", "/swarm/init", strings.NewReader(`{}`), 200, `"`+swarmtest.NodeID+`"`)
	d.Want("POST", "/swarm/listen", strings.NewReader(body), 200, "")
	if want := [2]string{"0.0.0.0:2377", "10.210.0.11"}; d.node.Moved != want {
		t.Errorf("the node received the addresses %q, want %q", d.node.Moved, want)
	}
	d.Want("POST", "/swarm/listen", strings.NewReader(`{"TemporaryAddr":"0.0.0.0:2378"}`), 200, "")
	if d.node.Temporary != "0.0.0.0:2378" || d.node.Moved[0] != "0.0.0.0:2377" {
		t.Errorf("the node listens at %q, and temporarily at %q", d.node.Moved[0], d.node.Temporary)
	}
	d.node.Set(node.Local{}, errdefs.ErrConflict.WithMessage("another program uses the address"))
	d.Want("POST", "/swarm/listen", strings.NewReader(body), 409, message("another program uses the address"))
}

// addNode adds a worker to the swarm.
func (d *harness) addNode(id, hostname string, labels map[string]string) {
	d.t.Helper()
	err := d.node.Store.Update(d.t.Context(), func(tx *store.Tx) error {
		return tx.Create(&swarmv1.Node{
			Id:          id,
			Spec:        &swarmv1.NodeSpec{Annotations: &swarmv1.Annotations{Labels: labels}, Membership: swarmv1.NodeSpec_ACCEPTED},
			Description: &swarmv1.NodeDescription{Hostname: hostname},
		})
	})
	if err != nil {
		d.t.Fatal(err)
	}
}

func TestNodes_areFoundByIDThenNameThenIDPrefix(t *testing.T) {
	d := openWithSwarm(t)
	d.addNode(otherNode, swarmtest.NodeID[:4], nil) // its name is a prefix of the other node's ID
	d.addNode("aaa", "twin", nil)
	d.addNode("aab", "twin", nil)
	for ref, want := range map[string]string{
		swarmtest.NodeID: swarmtest.NodeID, "n1": swarmtest.NodeID, swarmtest.NodeID[:5]: swarmtest.NodeID,
		swarmtest.NodeID[:4]: otherNode, "aab": "aab",
	} {
		if got := ask[api.Node](d, "GET", "/nodes/"+ref, "", 200); got.ID != want {
			t.Errorf("%s is %s, want %s", ref, got.ID, want)
		}
	}
	d.Want("GET", "/nodes/nope", nil, 404, message("node nope not found"))
	d.Want("GET", "/nodes/twin", nil, 400, message("node twin is ambiguous (2 matches found)"))
	d.Want("GET", "/nodes/aa", nil, 400, message("node aa is ambiguous (2 matches found)"))
}

func TestNodes_areListedByFilter(t *testing.T) {
	d := openWithSwarm(t)
	d.addNode(otherNode, "n2", map[string]string{"zone": "a", "disk": ""})
	for filters, want := range map[string]string{
		``:                                   swarmtest.NodeID + " " + otherNode,
		`{"role":["manager"]}`:               swarmtest.NodeID,
		`{"role":{"worker":true}}`:           otherNode,
		`{"name":["n"]}`:                     swarmtest.NodeID + " " + otherNode,
		`{"id":["m48z"]}`:                    otherNode,
		`{"node.label":["zone=a"]}`:          otherNode,
		`{"node.label":["zone=b"]}`:          "",
		`{"node.label":["disk"]}`:            otherNode,
		`{"membership":["accepted"]}`:        swarmtest.NodeID + " " + otherNode,
		`{"label":["engine=a"]}`:             "",
		`{"name":["n2"],"role":["manager"]}`: "",
	} {
		var ids []string
		for _, n := range ask[[]api.Node](d, "GET", "/nodes?filters="+escape(filters), "", 200) {
			ids = append(ids, n.ID)
		}
		if got := strings.Join(ids, " "); got != want {
			t.Errorf("%s: got %q, want %q", filters, got, want)
		}
	}
	d.Want("GET", "/nodes?filters="+escape(`{"x":["y"]}`), nil, 400, message("invalid filter 'x'"))
	d.Want("GET", "/nodes?filters="+escape(`{"role":["x"]}`), nil, 400, message("Invalid role filter: 'x'"))
	d.Want("GET", "/nodes?filters="+escape(`{"id":["nope"]}`), nil, 200, "[]")
}

func TestNode_isUpdatedAndRemoved(t *testing.T) {
	d := openWithSwarm(t)
	node := ask[api.Node](d, "GET", "/nodes/n1", "", 200)
	if node.ManagerStatus == nil || !node.ManagerStatus.Leader || node.ManagerStatus.Addr != "10.210.0.11:2377" || node.Spec.Role != "manager" {
		t.Errorf("got %+v", node)
	}
	path := "/nodes/" + node.ID + "/update?version=" + node.Version.String()
	d.Want("POST", path, strings.NewReader(`{"Role":"boss","Availability":"active"}`), 400, message(`invalid Role: "boss"`))
	d.Want("POST", path, strings.NewReader(`{"Role":"worker","Availability":"active"}`), 400, message("rpc error: code = FailedPrecondition desc = attempting to demote the last manager of the swarm"))
	d.Want("POST", path, strings.NewReader(`{"Labels":{"zone":"a"},"Role":"manager","Availability":"drain"}`), 200, "")
	if got := ask[api.Node](d, "GET", "/nodes/n1", "", 200); got.Spec.Labels["zone"] != "a" || got.Spec.Availability != "drain" {
		t.Errorf("got %+v", got.Spec)
	}
	d.addNode(otherNode, "n2", nil)
	if worker := ask[api.Node](d, "GET", "/nodes/n2", "", 200); worker.ManagerStatus != nil || worker.Spec.Labels == nil {
		t.Errorf("got %+v", worker)
	}
	d.Want("DELETE", "/nodes/n2?force=1", nil, 200, "")
	d.Want("DELETE", "/nodes/n2", nil, 404, message("node n2 not found"))
}

func TestSecretsAndConfigs_createUpdateRemove(t *testing.T) {
	for _, kind := range []string{"secret", "config"} {
		t.Run(kind, func(t *testing.T) {
			d := openWithSwarm(t)
			all := "/" + kind + "s"
			d.Want("GET", all, nil, 200, "[]")
			const body = `{"Name":"one","Labels":null,"Data":"cHcK"}`
			made := ask[struct{ ID string }](d, "POST", all+"/create", body, 201)
			d.Want("POST", all+"/create", strings.NewReader(body), 409, message("rpc error: code = AlreadyExists desc = "+kind+" one already exists"))
			type object struct {
				ID      string
				Version api.Version
				Spec    struct {
					Labels map[string]string
					Data   string
				}
			}
			got := ask[object](d, "GET", all+"/one", "", 200)
			if got.ID != made.ID || got.Spec.Labels == nil || (got.Spec.Data == "cHcK") != (kind == "config") {
				t.Errorf("got %+v", got)
			}
			// docker stack deploy sends this when nothing has changed.
			d.Want("POST", all+"/"+made.ID+"/update?version="+got.Version.String(), strings.NewReader(`{"Name":"one","Labels":{"a":"b"},"Data":"cHcK"}`), 200, "")
			for filters, n := range map[string]int{`{"label":["a=b"]}`: 1, `{"label":["a=c"]}`: 0, `{"name":["on"]}`: 1, `{"names":["on"]}`: 0, `{"id":["` + made.ID[:4] + `"]}`: 1} {
				if list := ask[[]object](d, "GET", all+"?filters="+escape(filters), "", 200); len(list) != n {
					t.Errorf("%s: got %v", filters, list)
				}
			}
			d.Want("DELETE", all+"/"+made.ID[:6], nil, 204, "")
			d.Want("DELETE", all+"/one", nil, 404, message(kind+" one not found"))
		})
	}
}

func TestSecretsAndConfigs_requireAPIVersion(t *testing.T) {
	d := openWithSwarm(t)
	d.Want("GET", "/v1.24/secrets", nil, 400, message("GET /secrets requires minimum API version 1.25"))
	d.Want("GET", "/v1.29/configs", nil, 400, message("GET /configs requires minimum API version 1.30"))
	d.Want("GET", "/v1.30/configs", nil, 200, "[]")
}
