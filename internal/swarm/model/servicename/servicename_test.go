package servicename_test

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/servicename"
)

func TestAmbiguities_areSharedNamesThatAThirdStackCanAskFor(t *testing.T) {
	for oldestFirst, want := range map[string]string{
		"stage_api prod_api":             "[]",
		"stage_api prod_web edge_router": "[]",
		"stage_api prod_api edge_router": "[{{edge api} [stage_api prod_api]}]",
		"stage_api api edge_router":      "[{{edge api} [api stage_api]}]",
	} {
		var services []*swarmv1.Service
		for i, name := range strings.Fields(oldestFirst) {
			a, attachment := &swarmv1.Annotations{Name: name}, &swarmv1.NetworkAttachmentConfig{Target: "edge"}
			if stack, short, found := strings.Cut(name, "_"); found {
				a.Labels, attachment.Aliases = map[string]string{swarmv1.LabelStack: stack}, []string{short}
			}
			services = append(services, &swarmv1.Service{
				Meta: &swarmv1.Meta{CreatedAt: &timestamppb.Timestamp{Seconds: int64(i)}},
				Spec: &swarmv1.ServiceSpec{Annotations: a, Networks: []*swarmv1.NetworkAttachmentConfig{attachment}},
			})
		}
		if got := fmt.Sprint(servicename.Ambiguities(services)); got != want {
			t.Errorf("%s: got %s, want %s", oldestFirst, got, want)
		}
	}
}
