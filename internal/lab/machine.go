//go:build linux

package lab

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

const (
	// stopTimeout is how long an engine may take to stop its containers.
	stopTimeout = 2 * time.Minute
	// pauseTimeout bounds the wait until a SIGSTOP has taken effect.
	pauseTimeout = 30 * time.Second
)

// ensure brings a machine into the running state: on, not paused, connected, and with a responding
// engine.
func (x *session) ensure(ctx context.Context, m *machineState) error {
	if isStopped(m.Engine) {
		if err := thaw(m.Engine); err != nil {
			return err
		}
	}
	if err := x.power(ctx, m); err != nil {
		return err
	}
	return x.portOn(ctx, m.Name)
}

// powerOn boots a machine that is off, without its engine.
func (x *session) powerOn(ctx context.Context, m *machineState) error {
	wired, err := x.isPlugged(m.Name)
	if err != nil {
		return err
	}
	if m.Init.alive() && wired {
		return nil
	}
	// This also removes what an interrupted command has left.
	if err := x.powerOff(ctx, m); err != nil {
		return err
	}
	return x.boot(ctx, m)
}

// power boots a machine that is off, and starts its engine if it is not running.
func (x *session) power(ctx context.Context, m *machineState) error {
	err := x.powerOn(ctx, m)
	if err != nil {
		return err
	}
	addr := machineAddr(x.state.Subnet, m.Index)
	if !m.Engine.alive() {
		if m.Engine, err = x.findEngine(m.Name, m.Init); err != nil {
			return err
		}
	}
	if !m.Engine.alive() {
		return x.startEngine(ctx, m, addr)
	}
	if isStopped(m.Engine) {
		return fmt.Errorf("its engine is paused: skep lab unpause %s", m.Name)
	}
	return x.waitEngine(ctx, m, fileSize(x.log(m.Name)))
}

// boot creates a machine's network and starts its pid 1.
func (x *session) boot(ctx context.Context, m *machineState) error {
	for _, dir := range []string{x.data(m.Name), filepath.Join(x.machineDir(m.Name), etcDocker)} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return fmt.Errorf("make disk: %w", err)
		}
	}
	resolv := fmt.Sprintf("nameserver %s\noptions timeout:1 attempts:1\n", hubAddr(x.state.Subnet))
	if err := os.WriteFile(filepath.Join(x.machineDir(m.Name), resolvFile), []byte(resolv), 0o644); err != nil {
		return fmt.Errorf("make disk: %w", err)
	}
	if err := x.ensureLink(m.Name, x.state.Subnet, machineAddr(x.state.Subnet, m.Index)); err != nil {
		return err
	}
	said, err := x.runHelper(ctx, nil, helperArgs("boot", x.netns(m.Name), x.dir, m.Name)...)
	if err != nil {
		return fmt.Errorf("boot: %w", err)
	}
	var report bootReport
	if err := json.Unmarshal(said, &report); err != nil {
		return fmt.Errorf("boot: %s does not answer like skep (%w); is it one of this version?", x.cfg.Exe, err)
	}
	if m.Init, err = identify(report.PID); err != nil {
		return fmt.Errorf("boot: pid 1 is gone: %w", err)
	}
	return nil
}

// powerOff ends a machine like a power failure. The link is removed first, so that its peers get no
// packets from sockets that are closed.
func (l *Lab) powerOff(ctx context.Context, m *machineState) error {
	if err := l.unplug(m.Name); err != nil {
		return err
	}
	inits, err := l.findInits(m.Name)
	if err != nil {
		return err
	}
	for _, init := range append(inits, m.Init) {
		if err := killMachine(ctx, init, l.machineCgroup(m.Name)); err != nil {
			return err
		}
	}
	m.Init, m.Engine = process{}, process{}
	return l.endNetns(ctx, m.Name)
}

// endNetns kills the programs in one of the lab's network namespaces and removes it.
func (l *Lab) endNetns(ctx context.Context, name string) error {
	path := l.netns(name)
	own, err := ownNetns(path, l.mark())
	switch {
	case errors.Is(err, errForeign):
		return nil
	case err != nil:
		return err
	case !own:
		return dropNetns(path) // if a stale name exists
	}
	for ctx.Err() == nil { // repeated, because a program may start another one meanwhile
		programs, err := netnsMembers(path)
		if err != nil {
			return err
		}
		if len(programs) == 0 {
			return dropNetns(path)
		}
		if err := kill(ctx, programs...); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// Crash cuts the power of machines: all processes end, the network is silent, and the disk remains.
// Start boots them again.
func (l *Lab) Crash(ctx context.Context, names ...string) error {
	return l.edit(ctx, names, func(_ *session, m *machineState) error { return l.powerOff(ctx, m) })
}

// Boot boots machines that are off, but not their engines, so that programs can run in them first.
// Start starts the engines.
func (l *Lab) Boot(ctx context.Context, names ...string) error {
	return l.edit(ctx, names, func(x *session, m *machineState) error { return x.powerOn(ctx, m) })
}

// Start boots machines that are off, starts stopped engines, and waits until they respond.
func (l *Lab) Start(ctx context.Context, names ...string) error {
	return l.edit(ctx, names, func(x *session, m *machineState) error { return x.power(ctx, m) })
}

// Stop shuts engines down gracefully, with their containers. The machines stay on.
func (l *Lab) Stop(ctx context.Context, names ...string) error {
	return l.edit(ctx, names, func(_ *session, m *machineState) error { return stopEngine(ctx, m) })
}

func stopEngine(ctx context.Context, m *machineState) error {
	err := errors.Join(m.Engine.signal(syscall.SIGTERM), thaw(m.Engine))
	if err == nil {
		err = waitGone(ctx, stopTimeout, m.Engine)
	}
	if err != nil {
		return fmt.Errorf("stop dockerd: %w; skep lab kill %s ends it at once", err, m.Name)
	}
	m.Engine = process{}
	return nil
}

// Upgrade stops engines gracefully and starts the configured dockerd on the same disks, like a
// package upgrade.
func (l *Lab) Upgrade(ctx context.Context, names ...string) error {
	dockerd, err := findDockerd(l.cfg.Dockerd)
	if err != nil {
		return err
	}
	return l.edit(ctx, names, func(x *session, m *machineState) error {
		if err := stopEngine(ctx, m); err != nil {
			return err
		}
		m.Dockerd = dockerd
		return x.power(ctx, m)
	})
}

// Kill kills engines with SIGKILL; their containers keep running until the engine is started again.
// The machines stay on.
func (l *Lab) Kill(ctx context.Context, names ...string) error {
	return l.edit(ctx, names, func(_ *session, m *machineState) error {
		helpers, err := containerdOf(m.Engine)
		if err != nil {
			return err
		}
		if err := kill(ctx, m.Engine); err != nil {
			return err
		}
		m.Engine = process{}
		// These helpers exit with dockerd, but must be gone before a new one starts.
		return waitGone(ctx, goneTimeout, helpers...)
	})
}

// Pause suspends dockerd and containerd. The engine hangs: the kernel still accepts connections, but
// there are no responses. Containers keep running.
func (l *Lab) Pause(ctx context.Context, names ...string) error {
	return l.edit(ctx, names, func(_ *session, m *machineState) error {
		frozen, err := engineProcesses(m.Engine)
		if err != nil {
			return err
		}
		for _, p := range frozen {
			if err := p.signal(syscall.SIGSTOP); err != nil {
				return err
			}
		}
		return poll(ctx, pauseTimeout, func() bool {
			return !slices.ContainsFunc(frozen, func(p process) bool { return p.alive() && !isStopped(p) })
		})
	})
}

// Unpause resumes paused engines.
func (l *Lab) Unpause(ctx context.Context, names ...string) error {
	return l.edit(ctx, names, func(_ *session, m *machineState) error { return thaw(m.Engine) })
}

// Cut disconnects machines from the LAN: all packets are dropped, and no connection is closed.
func (l *Lab) Cut(ctx context.Context, names ...string) error {
	return l.edit(ctx, names, func(_ *session, m *machineState) error { return l.portOff(m.Name) })
}

// Reconnect reconnects machines after Cut, and waits until packets are forwarded. Peers that sent ARP
// requests meanwhile may need another second.
func (l *Lab) Reconnect(ctx context.Context, names ...string) error {
	return l.edit(ctx, names, func(_ *session, m *machineState) error { return l.portOn(ctx, m.Name) })
}

// engineProcesses returns the processes of an engine: dockerd and its containerd.
func engineProcesses(engine process) ([]process, error) {
	if !engine.alive() {
		return nil, errors.New("its engine does not run; skep lab start starts it")
	}
	helpers, err := containerdOf(engine)
	return append([]process{engine}, helpers...), err
}

func isStopped(p process) bool {
	st, ok := p.stat()
	return ok && st.state == 'T'
}

// thaw resumes a paused engine. It does nothing if the engine is not paused or not running.
func thaw(engine process) error {
	if !engine.alive() {
		return nil
	}
	frozen, err := engineProcesses(engine)
	if err != nil {
		return err
	}
	var errs []error
	for _, p := range frozen {
		errs = append(errs, p.signal(syscall.SIGCONT))
	}
	return errors.Join(errs...)
}

// writeHosts updates the hosts files of all machines. The files are not replaced, because running
// machines have them mounted.
func (x *session) writeHosts() error {
	var hosts strings.Builder
	fmt.Fprintf(&hosts, "127.0.0.1\tlocalhost\n::1\tlocalhost\n%s\t%s\n", hubAddr(x.state.Subnet), Hub)
	for _, m := range x.state.Machines {
		fmt.Fprintf(&hosts, "%s\t%s\n", machineAddr(x.state.Subnet, m.Index), m.Name)
	}
	for _, m := range x.state.Machines {
		if err := os.MkdirAll(x.machineDir(m.Name), 0o755); err != nil {
			return fmt.Errorf("make disk: %w", err)
		}
		if err := os.WriteFile(filepath.Join(x.machineDir(m.Name), hostsFile), []byte(hosts.String()), 0o644); err != nil {
			return fmt.Errorf("write hosts: %w", err)
		}
	}
	return nil
}
