package extension_test

import (
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
)

func TestUpdateReason_readsTheMessageOnlyInStatusesOfOlderReleases(t *testing.T) {
	for message, want := range map[string]swarmv1.UpdateStatus_Reason{
		"update in progress":                                            swarmv1.UpdateStatus_NEW_SPEC,
		"config site has changed":                                       swarmv1.UpdateStatus_NEW_CONTENT,
		"update in progress on the remaining nodes":                     swarmv1.UpdateStatus_REMAINING_NODES,
		"update in progress on the remaining nodes; waiting for a task": swarmv1.UpdateStatus_REMAINING_NODES,
	} {
		status := &swarmv1.UpdateStatus{State: swarmv1.UpdateStatus_UPDATING, Message: message}
		expect := func(want swarmv1.UpdateStatus_Reason) {
			t.Helper()
			if got := extension.UpdateReason(&swarmv1.Service{UpdateStatus: status}); got != want {
				t.Errorf("%v: got %v, want %v", status, got, want)
			}
		}
		expect(want)
		status.Reason = swarmv1.UpdateStatus_NEW_CONTENT
		expect(swarmv1.UpdateStatus_NEW_CONTENT)
		status.State = swarmv1.UpdateStatus_PAUSED
		expect(swarmv1.UpdateStatus_UNSTATED)
	}
}
