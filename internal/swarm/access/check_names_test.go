package access_test

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/access"
)

func TestCheckNames_keepsADeployerFromTheNamesOfOtherStacks(t *testing.T) {
	service := func(name string, created int64, network string, aliases ...string) *swarmv1.Service {
		stack, _, _ := strings.Cut(name, "_")
		return &swarmv1.Service{
			Meta: &swarmv1.Meta{CreatedAt: &timestamppb.Timestamp{Seconds: created}},
			Spec: &swarmv1.ServiceSpec{
				Annotations: &swarmv1.Annotations{Name: name, Labels: inStack(stack)},
				Task:        &swarmv1.TaskSpec{Networks: []*swarmv1.NetworkAttachmentConfig{{Target: network, Aliases: aliases}}},
			},
		}
	}
	stored := []*swarmv1.Service{
		service("shop_older", 1, "proxy", "bank_kept", "web"), service("bank_api", 2, "proxy", "api", "web"),
		service("shop_newer", 3, "proxy"),
	}
	const prefixed, taken = "belong to the stack bank", "from the service bank_api"
	for _, c := range []struct{ service, network, alias, want string }{
		{"shop_new", "proxy", "bank_db", prefixed},
		{"shop_new", "proxy", "Tasks.BANK_db", prefixed},
		{"shop_new", "proxy", "db.bank_net", prefixed},
		{"shop_new", "own", "bank_db", ""},
		{"shop_new", "proxy", "mail_queue", ""},
		{"shop_new", "proxy", "api", ""},
		{"shop_newer", "proxy", "api", ""},
		{"shop_older", "proxy", "api", taken},
		{"shop_older", "proxy", "tasks.api.proxy", taken},
		{"shop_older", "lan", "api", ""},
		{"shop_older", "proxy", "web", ""},
		{"shop_older", "proxy", "bank_kept", ""},
	} {
		spec := service(c.service, 0, c.network, c.alias).GetSpec()
		wantRefusal(t, c.service+" as "+c.alias, access.CheckNames(shopDeployer(), spec, shopFacts().Networks, stored), c.want)
	}
}
