package access_test

import (
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/swarm/access"
)

func TestCheckUser(t *testing.T) {
	others := []*access.User{{Name: "bob", Stacks: []string{"bank_eu"}}, {Name: "ci", Stacks: []string{"shop_old"}}}
	stacks := func(names ...string) func(*access.User) { return func(u *access.User) { u.Stacks = names } }
	for i, c := range []struct {
		change func(*access.User)
		want   string
	}{
		{stacks("shop", "shopping", "shop-eu", "bank_eu", "blog"), ""},
		{func(u *access.User) { *u = access.User{Name: "a@example.com", Role: access.Viewer} }, ""},
		{func(u *access.User) { *u = access.User{Name: "root", Role: access.Admin} }, ""},
		{func(u *access.User) { u.Name = "../a" }, "user name"},
		{func(u *access.User) { u.Name = strings.Repeat("a", 65) }, "up to 64"},
		{func(u *access.User) { u.Role = access.Reader }, "invalid role"},
		{func(u *access.User) { u.Role = access.Admin }, "leave out --stack"},
		{func(u *access.User) { u.Role = access.Viewer }, "leave out --network"},
		{func(u *access.User) { u.Networks = []string{"Host"} }, "cannot be granted"},
		{func(u *access.User) { u.Networks = []string{"ingress"} }, "cannot be granted"},
		{func(u *access.User) { u.Ports = []access.PortRange{{First: 9, Last: 8}} }, "invalid ports"},
		{func(u *access.User) { u.Ports = make([]access.PortRange, 101) }, "at most 100"},
		{stacks(), "add --stack"},
		{stacks(""), "invalid name"},
		{stacks("shop", "shop_eu"), "shop_eu_data could belong to both"},
		{stacks("Bank"), "beside the stack bank_eu"},
		{stacks("blog_eu"), "beside the stack blog"},
		{stacks("Blog"), "beside the stack blog"},
	} {
		u := shopDeployer()
		c.change(u)
		err := access.CheckUser(u, others, []string{"blog", "shop"})
		if c.want == "" && err == nil {
			continue
		}
		if c.want == "" || !errdefs.IsInvalidArgument(err) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("case %d: got %v, want %q", i, err, c.want)
		}
	}
}

func TestParsePorts(t *testing.T) {
	for _, text := range []string{"80", "8000-8099", "1-65535"} {
		if r, err := access.ParsePorts(text); err != nil || r.String() != text {
			t.Errorf("%q: got %v, %v", text, r, err)
		}
	}
	for _, text := range []string{"", "0", "0-5", "9-8", "65536", "80-", "-80", "+80", "80/tcp", "1-2-3"} {
		if r, err := access.ParsePorts(text); !errdefs.IsInvalidArgument(err) {
			t.Errorf("%q: got %v, %v", text, r, err)
		}
	}
}

func FuzzParsePorts(f *testing.F) {
	f.Add("80")
	f.Add("8000-8099")
	f.Fuzz(func(t *testing.T, text string) {
		r, err := access.ParsePorts(text)
		if err != nil {
			return
		}
		if again, err := access.ParsePorts(r.String()); err != nil || again != r || r.First == 0 || r.Last < r.First {
			t.Errorf("%q gives %v, and that gives %v, %v", text, r, again, err)
		}
	})
}
