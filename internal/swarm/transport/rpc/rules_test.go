package rpc_test

import (
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

func TestRules_coverExactlyTheExistingMethods(t *testing.T) {
	methods := map[string]bool{}
	protoregistry.GlobalFiles.RangeFiles(func(file protoreflect.FileDescriptor) bool {
		if p := string(file.Package()); p != "docker.swarmkit.v1" && !strings.HasPrefix(p, "skep.") {
			return true
		}
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for j := range service.Methods().Len() {
				method := "/" + string(service.FullName()) + "/" + string(service.Methods().Get(j).Name())
				methods[method] = true
				if !rpc.HasRule(method) {
					t.Errorf("%s has no row in rules.go: add one with its permitted callers", method)
				}
			}
		}
		return true
	})
	if len(methods) < 60 {
		t.Errorf("found only %d methods: this test must look for the services elsewhere", len(methods))
	}
	for _, method := range rpc.MethodsWithRules() {
		if !methods[method] {
			t.Errorf("%s has a row in rules.go but does not exist", method)
		}
	}
}

func TestServer_rejectsMethodsWithoutARule(t *testing.T) {
	s := newSwarm(t)
	m := &member{id: "m1", identity: s.identity("m1", "ours", manager)}
	server := rpc.NewLocalServer(rpc.ServerConfig{Identity: m.identity})
	desc := swarmv1.Control_ServiceDesc
	desc.ServiceName = "docker.swarmkit.v1.Unheard"
	server.RegisterService(&desc, m)
	pipe := rpc.NewPipe()
	go func() { _ = server.Serve(pipe) }()
	defer server.Stop()
	conn, err := pipe.Connect()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	err = conn.Invoke(within(t), "/docker.swarmkit.v1.Unheard/GetNode", &swarmv1.GetNodeRequest{}, &swarmv1.GetNodeResponse{}, grpc.StaticMethod())
	check(t, "GetNode", err, codes.PermissionDenied)
}
