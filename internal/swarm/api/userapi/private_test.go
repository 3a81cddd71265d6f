package userapi_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/api/swarmapi"
	"github.com/skep/skep/internal/swarm/model/resource"
	"github.com/skep/skep/internal/swarm/model/wire"
)

const privateName = resource.PrivatePrefix + "test"

// privateSwarm is a manager with a private record, and with the service shop_web.
type privateSwarm struct {
	*manager
	control swarmv1.ControlClient
	writes  int
}

// TestPrivateSecret_isOutOfReachOfEveryRoute takes the routes from the router's table, and the RPCs from the protocols.
func TestPrivateSecret_isOutOfReachOfEveryRoute(t *testing.T) {
	users := map[string]*access.User{"admin": nil, "deployer": deployer(), "viewer": viewer(), "task": access.ReadingTask()}
	for role, u := range users {
		t.Run("HTTP as "+role, func(t *testing.T) {
			s := newPrivateSwarm(t)
			s.tryRoutes(u)
			s.tryMounts(u)
			s.tryStreams(u)
		})
	}
	t.Run("gRPC", func(t *testing.T) { newPrivateSwarm(t).tryRPCs() })
}

func newPrivateSwarm(t *testing.T) *privateSwarm {
	t.Helper()
	s := &privateSwarm{manager: newManager(t)}
	s.holdEvents = true
	control, err := s.node.Control(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	s.control = control
	s.create("services", service("shop_web"))
	s.write()
	return s
}

func (s *privateSwarm) stored() *swarmv1.Secret {
	return s.node.Store.View().Secrets.ByName(privateName)
}

// write changes the record as skep does.
func (s *privateSwarm) write() {
	s.t.Helper()
	s.writes++
	if err := resource.ReplacePrivate(s.t.Context(), s.control, privateName, s.stored(), s.writes); err != nil {
		s.t.Fatal(err)
	}
}

// wantHidden checks that an answer has neither the name nor the ID of the record.
func (s *privateSwarm) wantHidden(what, answer string) {
	s.t.Helper()
	if strings.Contains(answer, privateName) || strings.Contains(answer, s.stored().GetId()) {
		s.t.Errorf("%s shows the private record: %s", what, answer)
	}
}

// wantRefused checks that a request is refused, and changes nothing.
func (s *privateSwarm) wantRefused(u *access.User, request, body string) {
	s.t.Helper()
	before := s.node.Store.View().Version()
	code, answer := s.call(u, request, body)
	if code < http.StatusBadRequest || code >= http.StatusInternalServerError {
		s.t.Errorf("%s: got %d %s, want a refusal", request, code, answer)
	}
	if s.node.Store.View().Version() != before {
		s.t.Fatalf("%s has changed the store", request)
	}
}

// tryRoutes sends a valid request to each route about secrets. A route without an ID must be a list, or refuse the name.
func (s *privateSwarm) tryRoutes(u *access.User) {
	id := s.stored().GetId()
	query := fmt.Sprintf("?version=%d", s.stored().GetMeta().GetVersion().GetIndex())
	spec := func(name string) string { return fmt.Sprintf(`{"Name":%q,"Data":"eA=="}`, name) }
	tried := 0
	for _, route := range swarmapi.New(s.node, nil).Routes() {
		if !strings.Contains(route.Path, "secret") {
			continue
		}
		tried++
		request := route.Method + " " + route.Path
		switch {
		case strings.Contains(request, "{id}"):
			for _, ref := range []string{id, id[:5], privateName, strings.ToUpper(privateName)} {
				s.wantRefused(u, strings.Replace(request, "{id}", ref, 1)+query, spec(privateName))
			}
		case strings.Contains(request, "{"):
			s.t.Errorf("this test does not know the variables of %s", request)
		case route.Method == http.MethodGet:
			for _, filter := range []string{"", `"id":["` + id + `"]`, `"name":["skep"]`, `"names":["` + privateName + `"]`} {
				_, answer := s.call(u, request+"?filters={"+filter+"}", "")
				s.wantHidden(request, answer)
			}
		default:
			s.wantRefused(u, request, spec(resource.PrivatePrefix+"new"))
			s.wantRefused(u, request, spec(strings.ToUpper(resource.PrivatePrefix)+"new"))
		}
	}
	if tried == 0 {
		s.t.Error("the router has no routes about secrets")
	}
}

func (s *privateSwarm) tryMounts(u *access.User) {
	const format = `"Secrets":[{"SecretID":%q,"SecretName":%q,"File":{"Name":"x","UID":"0","GID":"0","Mode":256}}]`
	mount := fmt.Sprintf(format, s.stored().GetId(), privateName)
	s.wantRefused(u, "POST /services/create", service("shop_new", mount))
	s.wantRefused(u, s.update("services", "shop_web"), service("shop_web", mount))
}

// tryStreams reads the streams while the record changes, and then the past events.
func (s *privateSwarm) tryStreams(u *access.User) {
	for path, last := range map[string]string{wire.WatchPath: "shop_watched", "/events": "shop_last"} {
		s.wantHidden(path, s.stream(u, path, last, func() {
			s.write()
			s.create("services", service(last))
		}))
	}
	s.holdEvents = false
	s.answers["/events"] = ""
	past := s.must(u, fmt.Sprintf("GET /events?since=1&until=%d", time.Now().Add(time.Hour).Unix()), "")
	hasOnly(s.t, past, []string{"shop_last"}, privateName, s.stored().GetId())
}

func (s *privateSwarm) tryRPCs() {
	attempts := s.rpcAttempts()
	exempt := map[string]string{
		"Dispatcher.Assignments": "it sends only the secrets of tasks, and no service can mount a private one",
		"Control.UpdateVolume":   "it changes only labels and the availability",
		"Reading.Watch":          "it passes on only nodes, services and networks",
	}
	for _, name := range secretRPCs() {
		if attempts[name] == nil && exempt[name] == "" {
			s.t.Errorf("%s is about secrets: try it in this test", name)
		}
	}
	for name, attempt := range attempts {
		before := s.stored()
		answer, err := attempt()
		code := status.Code(err)
		switch name {
		case "Control.ListSecrets", "Watch.Watch":
			if err != nil {
				s.t.Errorf("%s: %v", name, err)
			}
			s.wantHidden(name, fmt.Sprint(answer))
		default:
			isAboutSecret := strings.Contains(fmt.Sprint(err), "not found") || strings.Contains(fmt.Sprint(err), "reserved")
			if !isAboutSecret || (code != codes.NotFound && code != codes.InvalidArgument) {
				s.t.Errorf("%s: got %v and %v, want a refusal", name, answer, err)
			}
			if s.stored() != before {
				s.t.Fatalf("%s has changed the record", name)
			}
		}
	}
}

// rpcAttempts returns a call with the private record for each RPC.
func (s *privateSwarm) rpcAttempts() map[string]func() (any, error) {
	ctx := s.t.Context()
	id := s.stored().GetId()
	secretSpec := func(name string) *swarmv1.SecretSpec {
		return &swarmv1.SecretSpec{Annotations: &swarmv1.Annotations{Name: name}, Data: []byte("{}")}
	}
	mounting := func(name string) *swarmv1.ServiceSpec {
		file := &swarmv1.SecretReference_File{File: &swarmv1.FileTarget{Name: "x", Uid: "0", Gid: "0"}}
		container := &swarmv1.ContainerSpec{
			Image: "busybox", Secrets: []*swarmv1.SecretReference{{SecretId: id, SecretName: privateName, Target: file}},
		}
		return &swarmv1.ServiceSpec{
			Annotations: &swarmv1.Annotations{Name: name},
			Mode:        &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: 1}},
			Task:        &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: container}},
		}
	}
	return map[string]func() (any, error){
		"Control.GetSecret":    func() (any, error) { return s.control.GetSecret(ctx, &swarmv1.GetSecretRequest{SecretId: id}) },
		"Control.ListSecrets":  func() (any, error) { return s.control.ListSecrets(ctx, &swarmv1.ListSecretsRequest{}) },
		"Control.RemoveSecret": func() (any, error) { return s.control.RemoveSecret(ctx, &swarmv1.RemoveSecretRequest{SecretId: id}) },
		"Control.CreateSecret": func() (any, error) {
			return s.control.CreateSecret(ctx, &swarmv1.CreateSecretRequest{Spec: secretSpec(resource.PrivatePrefix + "new")})
		},
		"Control.UpdateSecret": func() (any, error) {
			return s.control.UpdateSecret(ctx, &swarmv1.UpdateSecretRequest{
				SecretId: id, SecretVersion: s.stored().GetMeta().GetVersion(), Spec: secretSpec(privateName),
			})
		},
		"Control.CreateService": func() (any, error) {
			return s.control.CreateService(ctx, &swarmv1.CreateServiceRequest{Spec: mounting("shop_new")})
		},
		"Control.UpdateService": func() (any, error) {
			web := s.node.Store.View().Services.ByName("shop_web")
			return s.control.UpdateService(ctx, &swarmv1.UpdateServiceRequest{
				ServiceId: web.GetId(), ServiceVersion: web.GetMeta().GetVersion(), Spec: mounting("shop_web"),
			})
		},
		"Control.CreateVolume": func() (any, error) {
			return s.control.CreateVolume(ctx, &swarmv1.CreateVolumeRequest{Spec: &swarmv1.VolumeSpec{
				Annotations: &swarmv1.Annotations{Name: "disk"}, Driver: &swarmv1.Driver{Name: "csi"},
				AccessMode: &swarmv1.VolumeAccessMode{AccessType: &swarmv1.VolumeAccessMode_Block{Block: &swarmv1.VolumeAccessMode_BlockVolume{}}},
				Secrets:    []*swarmv1.VolumeSecret{{Key: "key", Secret: id}},
			}})
		},
		"Watch.Watch": s.watchWrite,
	}
}

// watchWrite returns the first change that a watch of all objects reports after a write of the record.
func (s *privateSwarm) watchWrite() (any, error) {
	client, err := s.node.Watch(s.t.Context())
	if err != nil {
		return nil, err
	}
	stream, err := client.Watch(s.t.Context(), &swarmv1.WatchRequest{IncludeOldObject: true})
	if err != nil {
		return nil, err
	}
	if _, err := stream.Recv(); err != nil { // the watch has started
		return nil, err
	}
	s.write()
	s.create("services", service("shop_last"))
	return stream.Recv()
}

// secretRPCs returns the RPCs, such as Control.GetSecret, that are named after secrets, that can return one, or that take a
// reference to one.
func secretRPCs() (names []string) {
	protoregistry.GlobalFiles.RangeFiles(func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for j := range service.Methods().Len() {
				if method := service.Methods().Get(j); isAboutSecrets(method) {
					names = append(names, fmt.Sprintf("%s.%s", service.Name(), method.Name()))
				}
			}
		}
		return true
	})
	return names
}

func isAboutSecrets(method protoreflect.MethodDescriptor) bool {
	const swarmkit = "docker.swarmkit.v1."
	request := map[protoreflect.FullName]bool{}
	addMessages(request, method.Input())
	response := map[protoreflect.FullName]bool{}
	addMessages(response, method.Output())
	takesReference := request[swarmkit+"SecretReference"] || request[swarmkit+"VolumeSecret"]
	return strings.Contains(string(method.Name()), "Secret") || takesReference || response[swarmkit+"Secret"]
}

// addMessages adds the names of a message and of all messages inside it to a set.
func addMessages(names map[protoreflect.FullName]bool, message protoreflect.MessageDescriptor) {
	if message == nil || names[message.FullName()] {
		return
	}
	names[message.FullName()] = true
	for i := range message.Fields().Len() {
		addMessages(names, message.Fields().Get(i).Message())
	}
}
