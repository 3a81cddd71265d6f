package users_test

import (
	"crypto/x509"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/anypb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/access/users"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func issue(t *testing.T, ca *users.CA, name string) []byte {
	t.Helper()
	_, request, err := users.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	return must(ca.IssueUser(name, request, time.Now(), time.Hour))
}

func TestBind_takesOnlyTheUsersOwnCertificateOfThisSwarm(t *testing.T) {
	registry := users.Registry{CA: must(users.NewCA(time.Now()))}
	for name, certificate := range map[string][]byte{
		"none":           nil,
		"another user's": issue(t, registry.CA, "ci"),
		"another CA's":   issue(t, must(users.NewCA(time.Now())), "skep manager"),
		"a server's":     must(registry.CA.IssueServer([]string{"m1"}, time.Now())).Certificate[0],
	} {
		if registry.Bind(&users.Record{User: access.User{Name: "skep manager"}}, certificate) == nil {
			t.Errorf("%s was accepted", name)
		}
	}
	record := users.Record{User: access.User{Name: "ci"}}
	if err := registry.Bind(&record, issue(t, registry.CA, "ci")); err != nil {
		t.Fatal(err)
	}
	if record.IsExpired(time.Now()) || !record.IsExpired(time.Now().Add(time.Hour)) {
		t.Errorf("the user expires at %v", record.Expires)
	}
}

func TestCheck_renewsAUserBesideANewerStack(t *testing.T) {
	ci := users.Record{User: access.User{Name: "ci", Role: access.Deployer, Stacks: []string{"shop"}}}
	registry, stacks := users.Registry{}, []string{"shop", "shop_eu"}
	if registry.Check(&ci, true, stacks) == nil {
		t.Error("a new user gets an ambiguous stack")
	}
	registry.Put(ci)
	if err := registry.Check(&ci, true, stacks); err != nil {
		t.Error(err)
	}
}

func TestIssueUser_givesNoServerCertificate(t *testing.T) {
	ca := must(users.NewCA(time.Now()))
	roots := x509.NewCertPool()
	roots.AddCert(must(x509.ParseCertificate(ca.Certificate)))
	certificate := must(x509.ParseCertificate(issue(t, ca, "m1")))
	if _, err := certificate.Verify(x509.VerifyOptions{Roots: roots}); err == nil || certificate.IsCA {
		t.Error("a user's certificate can stand for a manager")
	}
}

func TestAddress_neverGivesAnUnusableOneInSilence(t *testing.T) {
	for _, c := range []struct{ wanted, listen, nodeIP, address, note string }{
		{"", ":2376", "10.0.0.1", "10.0.0.1:2376", ""},
		{"", "[::]:2376", "fd00::1", "[fd00::1]:2376", ""},
		{"", "10.1.0.1:443", "10.0.0.1", "10.1.0.1:443", ""},
		{"swarm.test:443", ":2376", "10.0.0.1", "swarm.test:443", ""},
		{"", "127.0.0.1:2376", "10.0.0.1", "127.0.0.1:2376", "only on this manager"},
		{"m2:2376", "", "10.0.0.1", "m2:2376", "--user-listen"},
		{"", "", "10.0.0.1", "", "--user-listen"},
		{"", ":2376", "", "", "--address"},
	} {
		address, note, err := users.Address(c.wanted, c.listen, c.nodeIP)
		if err != nil {
			note = err.Error()
		}
		if address != c.address || !strings.Contains(note, c.note) || c.note == "" && note != "" {
			t.Errorf("%+v: got %q, %q", c, address, note)
		}
	}
}

func TestDecode_readsTheFirstFormat(t *testing.T) {
	const stored = `{"CA":{"Certificate":"AQ==","Key":"Ag=="},"Users":[
		{"Name":"ana","Role":"viewer","Added":"2026-12-29T00:00:00Z","Account":{"UID":1000,"NodeID":"n"}},
		{"Name":"ci","Role":"deployer","Stacks":["shop"],"Ports":[{"First":80,"Last":81}],
		 "Added":"2026-12-29T00:00:00Z","Expires":"2027-03-29T00:00:00Z","Certificate":"ab","Host":"m1"}]}`
	r := must(users.Decode(&swarmv1.Resource{Payload: &anypb.Any{Value: []byte(stored)}}))
	ana, ci := r.Users[0], r.Users[1]
	if r.CA.Key[0] != 2 || *ana.Account != (users.Account{UID: 1000, NodeID: "n"}) || !ana.Expires.IsZero() {
		t.Errorf("got %+v and %+v", r.CA, ana)
	}
	if ci.Certificate != "ab" || ci.Host != "m1" || ci.Ports[0].Last != 81 || ci.Expires.Year() != 2027 {
		t.Errorf("got %+v", ci)
	}
}
