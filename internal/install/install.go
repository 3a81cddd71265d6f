// Package install makes a swarm of machines that it reaches over SSH, and keeps it complete and up to date.
//
// A run has three parts. [Examine] reads the facts of all machines and of their swarm. [Decide] compares them with what
// should be there, and returns a plan. [Plan.Apply] carries that out. Only the last part changes a machine. If skep does
// not stay up on a machine, a [Rescue] comes before all three.
//
// The package stores nothing about earlier runs: the machines themselves show what is left to do. That is why an
// interrupted run can be repeated, and why each run needs all machines of the swarm.
package install

import (
	"context"
	"errors"
	"fmt"
	"net/netip"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"golang.org/x/sync/errgroup"

	"github.com/skep/skep/internal/install/machine"
	"github.com/skep/skep/internal/install/packagedir"
	"github.com/skep/skep/internal/install/rootshell"
	"github.com/skep/skep/internal/swarm/model/doctorreport"
)

// Host is a machine that the user has named.
type Host struct {
	Target rootshell.Target
	// RunsNoTasks is set for a machine that is to vote as a manager, and do nothing else.
	RunsNoTasks bool
	System      System
	API         API

	// Facts and Swarm are set by Examine. Swarm is what skep on this machine says, and is zero if skep does not run.
	Facts machine.Facts
	Swarm swarm.Info
}

// System is the operating system of a host. [machine.Machine] implements it.
type System interface {
	Survey(context.Context) (machine.Facts, error)
	Probe(ctx context.Context, addresses []netip.Addr, ports []uint16) (map[netip.Addr]netip.Addr, error)
	InstallTools(context.Context, packagedir.Format, []machine.Tool) error
	InstallSkep(ctx context.Context, format packagedir.Format, path string) error
	SetFirewall(context.Context, machine.Firewall) error
	AddUserToGroup(context.Context) error
	Start(context.Context) error
}

// API is skep daemon on a host.
type API interface {
	Info(context.Context, client.InfoOptions) (client.SystemInfoResult, error)
	SwarmInit(context.Context, client.SwarmInitOptions) (client.SwarmInitResult, error)
	SwarmJoin(context.Context, client.SwarmJoinOptions) (client.SwarmJoinResult, error)
	SwarmInspect(context.Context, client.SwarmInspectOptions) (client.SwarmInspectResult, error)
	NodeList(context.Context, client.NodeListOptions) (client.NodeListResult, error)
	NodeUpdate(context.Context, string, client.NodeUpdateOptions) (client.NodeUpdateResult, error)
	Doctor(context.Context) (doctorreport.Report, error)
}

// maxParallel is how many hosts are examined or prepared at a time. An SSH server refuses some of more than ten new connections,
// and all hosts probe the same one.
const maxParallel = 8

// inParallel calls a function for each item, and returns all errors in the order of the items.
func inParallel[T any](items []T, call func(T) error) error {
	errs := make([]error, len(items))
	var group errgroup.Group
	group.SetLimit(maxParallel)
	for i, item := range items {
		group.Go(func() error {
			errs[i] = call(item)
			return nil
		})
	}
	_ = group.Wait() // the errors are in errs
	return errors.Join(errs...)
}

// blame adds the host to an error, as the user has named it. err may be nil.
func (h *Host) blame(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", h.Target, err)
}
