package swarmengine

import (
	"testing"

	"github.com/skep/skep/internal/multiengine/state"
)

func TestReservations_reportGPUsOfContainers(t *testing.T) {
	var r reservations
	for _, name := range []string{"GPU-1", "GPU-2"} {
		held := state.Resources{GPUs: []state.GPU{{Kind: "NVIDIA-GPU", Name: name}}}
		r.update(map[string]state.Resources{"address": held}, map[string]string{"address": "n1"})
		claims, _ := r.Held()
		if claims["n1"] == nil || len(claims["n1"].Generic) != 1 {
			t.Fatalf("claims: %v", claims)
		}
		if got := claims["n1"].Generic[0].GetNamedResourceSpec(); got.GetKind() != "NVIDIA-GPU" || got.GetValue() != name {
			t.Errorf("the scheduler gets %v, want %s", got, name)
		}
	}
}
