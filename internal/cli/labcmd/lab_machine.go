package labcmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/lab"
)

// labVerb is a subcommand of skep lab that performs one operation on the given machines.
type labVerb struct {
	name, short, long string
	do                func(*lab.Lab, context.Context, ...string) error
}

var labVerbs = []labVerb{
	{"crash", "Power off machines without a shutdown", `Power off machines without a shutdown: all processes are killed and the network
stops at once. Only the disk is kept. "skep lab start" boots the machines again.`, (*lab.Lab).Crash},
	{"boot", "Boot machines without their engines", `Boot machines that are off, but not their engines, so that "skep lab exec" can run
programs in them first. "skep lab start" starts the engines.`, (*lab.Lab).Boot},
	{"start", "Start machines and engines that are not running", `Start machines and engines that are not running, and wait until the engines
respond.`, (*lab.Lab).Start},
	{"stop", "Stop engines gracefully (SIGTERM)", `Stop engines and their containers gracefully (SIGTERM), and wait until they have
stopped. The machines stay on.`, (*lab.Lab).Stop},
	{"upgrade", "Replace engines with another version, keeping their disks", `Stop engines gracefully, then start $DOCKERD (default: the installed dockerd) with
the same disks, like a package upgrade. The new version can also be an older one.`, (*lab.Lab).Upgrade},
	{"kill", "Kill engines (SIGKILL)", `Kill engines (SIGKILL). Their containers keep running until the engine is started
again. The machines stay on.`, (*lab.Lab).Kill},
	{"pause", "Freeze engines: they accept connections but do not respond", `Freeze dockerd and its containerd (SIGSTOP). The kernel still accepts connections
for the engine, but the engine does not respond. Containers keep running.`, (*lab.Lab).Pause},
	{"unpause", "Resume frozen engines", `Resume frozen engines (SIGCONT).`, (*lab.Lab).Unpause},
	{"cut", "Disconnect machines from the LAN", `Disconnect machines from the LAN. All packets are dropped silently. The engines'
unix sockets stay reachable from this host.`, (*lab.Lab).Cut},
	{"heal", "Reconnect machines to the LAN", `Reconnect machines that were disconnected with skep lab cut.`, (*lab.Lab).Reconnect},
}

func newLabVerbCommand(cfg *lab.Config, verb labVerb) *cobra.Command {
	return &cobra.Command{
		Use:   verb.name + " MACHINE...",
		Short: verb.short,
		Long:  verb.long,
		Args:  cobra.MinimumNArgs(1),
		RunE: withLab(cfg, func(cmd *cobra.Command, l *lab.Lab, machines []string) error {
			return verb.do(l, cmd.Context(), machines...)
		}),
	}
}
