package network

import (
	"errors"
	"syscall"
	"testing"

	"github.com/skep/skep/internal/swarm/network/firewall"
)

func TestFirewallVerdict_outlastsAFailedCheck(t *testing.T) {
	var v firewallVerdict
	for i, step := range []struct{ answer, wantRefusal, wantErr error }{
		{answer: syscall.EMFILE, wantErr: syscall.EMFILE},
		{answer: firewall.ErrRefused, wantRefusal: firewall.ErrRefused},
		{answer: syscall.ENOENT, wantRefusal: firewall.ErrRefused, wantErr: syscall.ENOENT},
		{},
		{answer: syscall.EMFILE, wantErr: syscall.EMFILE},
	} {
		v.settled = false
		err := v.update(func() error { return step.answer })
		if !errors.Is(err, step.wantErr) || !errors.Is(v.refusal, step.wantRefusal) {
			t.Errorf("step %d: got the error %v and the refusal %v, want %+v", i, err, v.refusal, step)
		}
	}
}
