package swarmapi

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"net/http"
	"os/user"
	"slices"
	"strconv"
	"time"

	"github.com/containerd/errdefs"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/access/users"
	"github.com/skep/skep/internal/swarm/api/managercall"
)

// forAdmins refuses other roles, whatever the table of routes says: a client that adds users can become an admin.
func (s *Router) forAdmins(h managerHandler) dockerapi.Handler {
	next := s.withManager(h)
	return func(w http.ResponseWriter, r *http.Request, vars map[string]string) error {
		if !access.UserOf(r.Context()).IsAdmin() {
			return users.Errorf(errdefs.ErrPermissionDenied, "only admins can list, add and remove users and receivers")
		}
		return next(w, r, vars)
	}
}

func listUsers(c call, w http.ResponseWriter, _ *http.Request) error {
	registry, err := users.Load(c.ctx, c.control)
	if err != nil {
		return err
	}
	nodes, err := c.control.ListNodes(c.ctx, &swarmv1.ListNodesRequest{})
	if err != nil {
		return err
	}
	hostnames := map[string]string{}
	for _, n := range nodes.GetNodes() {
		hostnames[n.GetId()] = n.GetDescription().GetHostname()
	}
	all := make([]users.Status, len(registry.Users))
	for i, record := range registry.Users {
		all[i].Record = record
		if account := record.Account; account != nil {
			all[i].Node = cmp.Or(hostnames[account.NodeID], account.NodeID)
		}
	}
	return dockerapi.WriteJSON(w, http.StatusOK, all)
}

// issueCertificate handles the first of the two requests that users.Path describes.
func (s *Router) issueCertificate(c call, w http.ResponseWriter, r *http.Request) error {
	var req users.AddRequest
	if err := managercall.ReadBody(r, &req); err != nil {
		return err
	}
	req.Name = c.ref
	dockerapi.Identify(c.ctx, "", req.Name)
	record, err := req.Record(time.Now())
	if err != nil {
		return err
	}
	stacks, err := existingStacks(c)
	if err != nil {
		return err
	}
	registry, err := users.Load(c.ctx, c.control)
	if err != nil {
		return err
	}
	if err := registry.Check(&record, req.Replace, stacks); err != nil {
		return err
	}
	var issued users.Issued
	local := s.node.Local()
	if issued.Address, issued.Warning, err = users.Address(req.Address, local.UserListen, local.NodeAddr); err != nil {
		return err
	}
	ca := registry.CA
	if ca == nil {
		if ca, err = createUserCA(c); err != nil {
			return err
		}
	}
	issued.CA = ca.Certificate
	lifetime := cmp.Or(req.Lifetime, users.DefaultLifetime)
	if issued.Certificate, err = ca.IssueUser(req.Name, req.CertificateRequest, time.Now(), lifetime); err != nil {
		return dockerapi.Invalid("%v", err)
	}
	return dockerapi.WriteJSON(w, http.StatusOK, issued)
}

// createUserCA returns a new CA, or the one that another request has created meanwhile.
func createUserCA(c call) (*users.CA, error) {
	ca, err := users.NewCA(time.Now())
	if err != nil {
		return nil, err
	}
	var stored *users.CA
	err = users.Update(c.ctx, c.control, func(registry *users.Registry) error {
		registry.CA = cmp.Or(registry.CA, ca)
		stored = registry.CA
		return nil
	})
	return stored, err
}

func (s *Router) addUser(c call, w http.ResponseWriter, r *http.Request) error {
	var req users.AddRequest
	if err := managercall.ReadBody(r, &req); err != nil {
		return err
	}
	dockerapi.Identify(c.ctx, "", req.Name) // the log would take a name with an @ for a login, and shorten it
	record, err := req.Record(time.Now())
	if err != nil {
		return err
	}
	var socket string
	if req.Account != "" {
		if record.Account, socket, err = s.accountOf(&req); err != nil {
			return err
		}
	}
	stacks, err := existingStacks(c)
	if err != nil {
		return err
	}
	err = users.Update(c.ctx, c.control, func(registry *users.Registry) error {
		if err := registry.Check(&record, req.Replace, stacks); err != nil {
			return err
		}
		if record.Account == nil {
			if err := registry.Bind(&record, req.Certificate); err != nil {
				return err
			}
		}
		registry.Put(record)
		return nil
	})
	if err != nil {
		return err
	}
	added := users.Status{Record: record, Socket: socket, Warnings: grantWarnings(c, &record.User)}
	return dockerapi.WriteJSON(w, http.StatusCreated, added)
}

// grantWarnings returns a warning for each network of a grant that does not exist, and for each port of the nodes.
func grantWarnings(c call, u *access.User) []string {
	var all []string
	for _, name := range u.Networks {
		filters := &swarmv1.ListNetworksRequest_Filters{Names: []string{name}}
		found, err := c.control.ListNetworks(c.ctx, &swarmv1.ListNetworksRequest{Filters: filters})
		hasName := func(n *swarmv1.Network) bool { return n.GetSpec().GetAnnotations().GetName() == name }
		if err == nil && !slices.ContainsFunc(found.GetNetworks(), hasName) {
			all = append(all, "the swarm has no network "+name+" yet")
		}
	}
	for _, port := range []uint16{22, 2376, 2377, 4789} {
		if slices.ContainsFunc(u.Ports, func(r access.PortRange) bool { return r.First <= port && port <= r.Last }) {
			all = append(all, fmt.Sprintf("a service on the port %d would take it from ssh or the swarm on every node", port))
		}
	}
	return all
}

// accountOf returns the account on this node that a request names, and the socket at which it connects.
func (s *Router) accountOf(req *users.AddRequest) (_ *users.Account, socket string, _ error) {
	if req.Certificate != nil || req.Address != "" {
		return nil, "", dockerapi.Invalid("a user with an account has no certificate and no address")
	}
	uid, err := strconv.ParseInt(req.Account, 10, 64)
	if err != nil {
		found, err := user.Lookup(req.Account)
		if err != nil {
			return nil, "", dockerapi.Invalid("no account %q in the manager's /etc/passwd: give its UID", req.Account)
		}
		uid, _ = strconv.ParseInt(found.Uid, 10, 64) // 0 is refused below
	}
	if uid <= 0 || uid > math.MaxInt32 {
		return nil, "", dockerapi.Invalid("a user needs a UID from 1 to %d; root is an admin at the main socket",
			math.MaxInt32)
	}
	local := s.node.Local()
	if local.UserSocket == "" {
		return nil, "", users.Errorf(errdefs.ErrConflict, "this manager has no socket for accounts: start skep daemon "+
			`with --user-socket /run/skep-users.sock, or add "user-socket": "/run/skep-users.sock" to `+
			"/etc/skep/daemon.json and restart it")
	}
	return &users.Account{UID: int(uid), NodeID: local.NodeID}, local.UserSocket, nil
}

func removeUser(c call, w http.ResponseWriter, _ *http.Request) error {
	dockerapi.Identify(c.ctx, "", c.ref)
	err := users.Update(c.ctx, c.control, func(registry *users.Registry) error {
		if !registry.Remove(c.ref) {
			return users.Errorf(errdefs.ErrNotFound, "user %s not found", c.ref)
		}
		return nil
	})
	if err == nil {
		w.WriteHeader(http.StatusNoContent)
	}
	return err
}

// existingStacks returns the names of the stacks that have a service, network, secret or config.
func existingStacks(c call) ([]string, error) {
	stacks := map[string]bool{}
	add := func(a *swarmv1.Annotations) { stacks[a.GetLabels()[swarmv1.LabelStack]] = true }
	services, err := c.control.ListServices(c.ctx, &swarmv1.ListServicesRequest{})
	if err != nil {
		return nil, err
	}
	for _, o := range services.GetServices() {
		add(o.GetSpec().GetAnnotations())
	}
	networks, err := c.control.ListNetworks(c.ctx, &swarmv1.ListNetworksRequest{})
	if err != nil {
		return nil, err
	}
	for _, o := range networks.GetNetworks() {
		add(o.GetSpec().GetAnnotations())
	}
	secrets, err := c.control.ListSecrets(c.ctx, &swarmv1.ListSecretsRequest{})
	if err != nil {
		return nil, err
	}
	for _, o := range secrets.GetSecrets() {
		add(o.GetSpec().GetAnnotations())
	}
	configs, err := c.control.ListConfigs(c.ctx, &swarmv1.ListConfigsRequest{})
	if err != nil {
		return nil, err
	}
	for _, o := range configs.GetConfigs() {
		add(o.GetSpec().GetAnnotations())
	}
	delete(stacks, "")
	return slices.Sorted(maps.Keys(stacks)), nil
}
