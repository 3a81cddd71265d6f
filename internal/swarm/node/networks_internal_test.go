package node

import (
	"context"
	"testing"
)

func TestRunWhile_endsWhenTheAddressChanges(t *testing.T) {
	n := New(Config{})
	m := &membership{node: n, settings: &settings{Local: "10.0.0.1"}}
	begun, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		unchanged := func() bool { return m.dataPathAddress() == "10.0.0.1" }
		n.runWhile(t.Context(), unchanged, func(ctx context.Context) {
			close(begun)
			<-ctx.Done()
		})
	}()
	<-begun
	m.setSettings(&settings{Local: "10.0.0.1", Advertise: "10.0.0.1:2377"}) // the data path address stays the same
	select {
	case <-ended:
		t.Fatal("the function was cancelled without a change of the address")
	default:
	}
	m.setSettings(&settings{Local: "10.0.0.2"})
	<-ended
	if got := m.dataPathAddress(); got != "10.0.0.2" {
		t.Errorf("got the data path address %s, want 10.0.0.2", got)
	}
}
