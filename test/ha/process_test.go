//go:build linux

package ha_test

import (
	"syscall"
	"testing"

	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/standalone/kvstore/storetest"
)

// process is a skep process in the LAN.
type process struct{ *labtest.Process }

// kill sends SIGKILL.
func (p *process) kill(t *testing.T) {
	t.Helper()
	p.Signal(t, syscall.SIGKILL)
	<-p.Done()
}

// pause suspends the process until resume.
func (p *process) pause(t *testing.T) {
	t.Helper()
	storetest.Pause(t, p.Proc())
}

func (p *process) resume(t *testing.T) { p.Signal(t, syscall.SIGCONT) }
