package stackcmd

import (
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/cli/forward"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func newForwardCommand() *cobra.Command {
	var f stackFlags
	cmd := &cobra.Command{
		Use:   "forward [flags] SERVICE [LOCAL:]PORT",
		Short: "Forward a local port to a service",
		Long: `Forward a local port to a service.

The command listens on 127.0.0.1 until you end it. Each TCP connection goes to a ready task,
which need not publish the port. LOCAL is the same as PORT by default; 0 is any free port.

` + stackHelp,
		Example: `  skep forward db 5432
  skep forward db 15432:5432`,
		Args:              cobra.ExactArgs(2),
		ValidArgsFunction: f.completeFirst((*stackClient).serviceNames),
		RunE:              func(cmd *cobra.Command, args []string) error { return runForward(cmd, &f, args[0], args[1]) },
	}
	f.add(cmd)
	return cmd
}

func runForward(cmd *cobra.Command, f *stackFlags, name, ports string) error {
	local, remote, err := parseForwardedPorts(ports)
	if err != nil {
		return err
	}
	c, err := f.connect(cmd)
	if err != nil {
		return err
	}
	defer c.Close()
	service, err := c.service(name)
	if err != nil {
		return err
	}
	if skeplabel.HasStop(service.Spec.Labels) {
		return fmt.Errorf("service %s is stopped; start it with skep start %[1]s", service.Spec.Name)
	}
	target := forward.Target{API: c.Client, Service: service.Spec.Name, Port: remote}
	if err := target.Check(cmd.Context()); err != nil {
		return err
	}
	address := netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), local)
	listener, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(address))
	if err != nil {
		return fmt.Errorf("%w; choose another port, or any free one with 0:%d", err, remote)
	}
	fmt.Fprintf(cmd.OutOrStdout(), "Forwarding %s to port %d of %s. Ctrl+C ends it.\n", listener.Addr(), remote, target.Service)
	return target.Serve(cmd.Context(), listener, func(err error) {
		fmt.Fprintln(cmd.ErrOrStderr(), "skep: a connection has failed:", words.Printable(err.Error()))
	})
}

func parseForwardedPorts(text string) (local, remote uint16, err error) {
	first, second, hasBoth := strings.Cut(strings.TrimSuffix(text, "/tcp"), ":")
	if !hasBoth {
		second = first
	}
	from, localErr := strconv.ParseUint(first, 10, 16)
	to, remoteErr := strconv.ParseUint(second, 10, 16)
	if localErr != nil || remoteErr != nil || to == 0 {
		return 0, 0, command.Usagef("%q is no TCP port: give PORT or LOCAL:PORT, such as 5432 or 15432:5432", text)
	}
	return uint16(from), uint16(to), nil
}
