package apiserver

import (
	"fmt"
	"log/slog"
	"os"

	"github.com/coreos/go-systemd/v22/activation"
	sd "github.com/coreos/go-systemd/v22/daemon"
)

// InheritedSockets returns the sockets that systemd has opened for this process, or nil. It may
// be called only once, because it clears the environment variables that name them.
func InheritedSockets() []*os.File { return activation.Files(true) }

// NotifySystemd reports the state of this process to systemd, if systemd has started it.
func NotifySystemd(state string) error {
	_, err := sd.SdNotify(false, state)
	return err
}

// serviceManager reports state changes to the service manager that has started skep, if any.
type serviceManager struct {
	notify func(state string) error
	logger *slog.Logger
}

func (s serviceManager) send(state string) {
	if s.notify == nil {
		return
	}
	if err := s.notify(state); err != nil {
		s.logger.Warn("notifying the service manager failed", "state", state, "err", err)
	}
}

func (s serviceManager) ready()    { s.send(sd.SdNotifyReady) }
func (s serviceManager) stopping() { s.send(sd.SdNotifyStopping) }

// reloading includes the monotonic time, which systemd requires with this state.
func (s serviceManager) reloading() {
	now, err := monotonicTime()
	if err != nil {
		s.send(sd.SdNotifyReloading)
		return
	}
	s.send(fmt.Sprintf("%s\nMONOTONIC_USEC=%d", sd.SdNotifyReloading, now.Microseconds()))
}
