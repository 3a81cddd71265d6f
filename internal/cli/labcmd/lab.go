// Package labcmd has skep lab, which runs real engines on one machine.
package labcmd

import (
	"errors"
	"fmt"
	"io"
	"net/netip"

	"github.com/docker/go-units"
	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/cli/screen"
	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lib/words"
)

// Command returns skep lab with its subcommands.
func Command() *cobra.Command {
	var cfg lab.Config
	cmd := &cobra.Command{
		Use:   "lab",
		Short: "Run several real Docker Engines on this machine",
		Long: `Run several real Docker Engines on this machine, for development, demos and tests.

Each engine runs in a lightweight machine with its own network, processes, mounts,
host name, disk and address. The machines are connected by an isolated LAN. The
command needs Linux, root and an installed dockerd. A dockerd that is already running
is not affected. Set $DOCKERD to use another dockerd binary for new machines.`,
		Example: `  skep lab up -n 3
  eval "$(skep lab env n1)"; docker ps
  skep lab exec hub -- docker -H tcp://10.99.0.11:2375 info
  skep lab crash n2; skep lab start n2
  skep lab down`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.PersistentFlags().StringVar(&cfg.Name, "name", "", "name of the lab (default: the lab in --dir, otherwise "+lab.DefaultName+")")
	cmd.PersistentFlags().StringVar(&cfg.Dir, "dir", "", "`DIRECTORY` of the lab (default: $SKEP_LAB_DIR, otherwise "+lab.DefaultParent+"/NAME)")
	cmd.AddCommand(
		newLabCheckCommand(),
		newLabUpCommand(&cfg),
		newLabDownCommand(&cfg),
		newLabListCommand(&cfg),
		newLabEnvCommand(&cfg),
		newLabExecCommand(&cfg),
		newLabLoadCommand(&cfg),
		newLabHelperCommand(),
	)
	for _, verb := range labVerbs {
		cmd.AddCommand(newLabVerbCommand(&cfg, verb))
	}
	return cmd
}

// withLab returns a command function that calls run with the lab that the flags name.
func withLab(cfg *lab.Config, run func(*cobra.Command, *lab.Lab, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		l, err := lab.New(*cfg)
		if err != nil {
			return err
		}
		return run(cmd, l, args)
	}
}

func newLabCheckCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "check",
		Short: "Check whether this machine can run a lab",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := lab.Supported(); err != nil {
				return err
			}
			_, err := fmt.Fprintln(cmd.OutOrStdout(), "Docker Engines can run here.")
			return err
		},
	}
}

func newLabUpCommand(cfg *lab.Config) *cobra.Command {
	var (
		machines int
		subnet   string
		labels   []string
	)
	cmd := &cobra.Command{
		Use:   "up",
		Short: "Create the lab and start all of its machines",
		Long: `Create the lab and start all of its machines.

The command creates the machines n1 to nN that do not exist yet. Then it starts,
unfreezes and reconnects every machine of the lab. Running machines keep running,
additional machines are kept, and a machine that was off keeps its disk. Labels,
dockerd flags and $DOCKERD apply only to new machines.`,
		Example: `  skep lab up -n 3 --load app.tar --label n1:rack=a --label n2:rack=b
  skep lab up -n 5 --dockerd-flag=--experimental
  skep lab up --name other --subnet 10.98.0.0/24`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if subnet != "" {
				prefix, err := netip.ParsePrefix(subnet)
				if err != nil {
					return command.Usagef("--subnet: %w", err)
				}
				cfg.Subnet = prefix
			}
			for _, text := range labels {
				label, err := lab.ParseLabel(text)
				if err != nil {
					return err
				}
				cfg.Labels = append(cfg.Labels, label)
			}
			cfg.Notify = func(message string) { fmt.Fprintln(cmd.ErrOrStderr(), "skep: "+message) }
			l, err := lab.New(*cfg)
			if err != nil {
				return err
			}
			if err := l.Up(cmd.Context(), machines); err != nil {
				return err
			}
			list, err := l.Status()
			if err != nil {
				return err
			}
			if err := printMachines(cmd.OutOrStdout(), list); err != nil {
				return err
			}
			return printUsage(cmd, l)
		},
	}
	flags := cmd.Flags()
	flags.IntVarP(&machines, "machines", "n", 3, "minimum number of machines, named n1 to nN")
	flags.StringVar(&subnet, "subnet", "", "subnet of a new lab (default 10.99.0.0/24); the host part of machine nK's address is 10+K")
	flags.StringArrayVar(&cfg.Images, "load", nil, "tar `FILE` with images to load into all machines (repeatable)")
	flags.StringArrayVar(&labels, "label", nil, "engine label KEY=VALUE, or MACHINE:KEY=VALUE for one machine (repeatable)")
	flags.StringArrayVar(&cfg.DockerdFlags, "dockerd-flag", nil, "additional command line flag for dockerd (repeatable)")
	return cmd
}

func newLabDownCommand(cfg *lab.Config) *cobra.Command {
	return &cobra.Command{
		Use:   "down [MACHINE...]",
		Short: "Remove the lab, or some of its machines",
		Long: `Remove the lab, or some of its machines.

This removes all processes (also those started on the LAN), networks, cgroups and
disks. It also cleans up after an interrupted command or a reboot of the host.`,
		RunE: withLab(cfg, func(cmd *cobra.Command, l *lab.Lab, machines []string) error {
			return l.Down(cmd.Context(), machines...)
		}),
	}
}

func newLabListCommand(cfg *lab.Config) *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List the machines and their states",
		Long: `List the machines and their states.

  running  the engine is running and connected to the LAN
  paused   the engine is frozen (+cut: and disconnected from the LAN)
  cut      the engine is running, but disconnected from the LAN
  stopped  the machine is on, but its engine is not running
  off      the machine is powered off

MEMORY is the memory used by dockerd and its containerd.`,
		Args: cobra.NoArgs,
		RunE: withLab(cfg, func(cmd *cobra.Command, l *lab.Lab, _ []string) error {
			list, err := l.Status()
			if errors.Is(err, lab.ErrNoLab) {
				fmt.Fprintln(cmd.ErrOrStderr(), err)
				list, err = []lab.Status{}, nil
			}
			if err != nil {
				return err
			}
			if asJSON {
				return command.PrintJSON(cmd, command.NonNil(list))
			}
			return printMachines(cmd.OutOrStdout(), list)
		}),
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print a JSON array")
	return cmd
}

func newLabEnvCommand(cfg *lab.Config) *cobra.Command {
	return &cobra.Command{
		Use:   "env [MACHINE]",
		Short: "Print environment variables for a machine or the lab",
		Long: `Print environment variables for a machine or the lab, as shell commands.

For a machine, the variable is DOCKER_HOST. For the lab, the variables are
SKEP_LAB_DIR, the default of --dir; SKEP_LAB_ENGINES, the addresses of the engines
on the LAN; and SKEP_LAB_DISCOVERY, the same addresses as a nodes:// URL.`,
		Example: `  eval "$(skep lab env n1)"; docker ps
  eval "$(skep lab env)"; echo "$SKEP_LAB_ENGINES"`,
		Args: cobra.MaximumNArgs(1),
		RunE: withLab(cfg, func(cmd *cobra.Command, l *lab.Lab, args []string) error {
			machines := l.Machines()
			if len(machines) == 0 {
				return fmt.Errorf("%w %q in %s; skep lab up makes one", lab.ErrNoLab, l.Name(), l.Dir())
			}
			out := cmd.OutOrStdout()
			if len(args) == 0 {
				printExport(out, "SKEP_LAB_DIR", l.Dir())
				printExport(out, "SKEP_LAB_ENGINES", lab.Engines(machines))
				printExport(out, "SKEP_LAB_DISCOVERY", lab.Discovery(machines))
				return nil
			}
			for _, m := range machines {
				if m.Name == args[0] {
					printExport(out, "DOCKER_HOST", m.Host())
					return nil
				}
			}
			return fmt.Errorf("no machine %q in lab %q; skep lab ls shows them", args[0], l.Name())
		}),
	}
}

func newLabExecCommand(cfg *lab.Config) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "exec MACHINE|hub [--] COMMAND [ARG...]",
		Short: "Run a command in a machine or on the LAN",
		Long: `Run a command in a machine or on the LAN.

With a machine's name, the command sees the processes, mounts and host name of that
machine, and docker connects to its engine by default. With "hub", the command sees
the files and processes of the host, but only the lab's network. Unix sockets that
it creates are reachable from the host.`,
		Example: `  skep lab exec hub -- curl http://10.99.0.11:2375/_ping
  skep lab exec n1 -- docker ps
  skep lab exec n1 sh`,
		Args: cobra.MinimumNArgs(2),
		RunE: withLab(cfg, func(cmd *cobra.Command, l *lab.Lab, args []string) error {
			target, argv := args[0], args[1:]
			if argv[0] == "--" {
				argv = argv[1:]
			}
			if len(argv) == 0 {
				return command.Usagef("no command to run; see skep lab exec --help")
			}
			return exit(l.Exec(target, argv))(cmd)
		}),
	}
	cmd.Flags().SetInterspersed(false)
	return cmd
}

func newLabLoadCommand(cfg *lab.Config) *cobra.Command {
	return &cobra.Command{
		Use:   "load FILE [MACHINE...]",
		Short: "Load images from a tar file (docker save) into all or some machines",
		Args:  cobra.MinimumNArgs(1),
		RunE: withLab(cfg, func(cmd *cobra.Command, l *lab.Lab, args []string) error {
			return l.Load(cmd.Context(), args[0], args[1:]...)
		}),
	}
}

// newLabHelperCommand returns the hidden command that package lab uses to run this executable
// inside a machine.
func newLabHelperCommand() *cobra.Command {
	return &cobra.Command{
		Use:                "machine",
		Hidden:             true,
		DisableFlagParsing: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			return exit(lab.RunHelper(args, cmd.OutOrStdout()))(cmd)
		},
	}
}

// exit returns a command function that prints err, if any, and ends the program with the given
// status.
func exit(code int, err error) func(*cobra.Command) error {
	return func(cmd *cobra.Command) error {
		if err != nil {
			fmt.Fprintln(cmd.ErrOrStderr(), "skep: "+err.Error())
			code = max(code, 1)
		}
		if code == 0 {
			return nil
		}
		return command.ExitError{Code: code}
	}
}

func printMachines(out io.Writer, list []lab.Status) error {
	table := screen.NewTable(out)
	fmt.Fprintln(table, "MACHINE\tADDRESS\tSTATE\tDOCKERD\tMEMORY\tSOCKET")
	for _, m := range list {
		state, pid, memory := string(m.State), "-", "-"
		if m.Cut && m.State != lab.StateCut {
			state += "+cut"
		}
		if m.PID != 0 {
			pid, memory = fmt.Sprint(m.PID), units.BytesSize(float64(m.Memory))
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%s\n", m.Name, m.Addr, state, pid, memory, m.Socket)
	}
	return table.Flush()
}

// printUsage prints how to reach the machines of a new lab.
func printUsage(cmd *cobra.Command, l *lab.Lab) error {
	skep := "skep lab"
	for _, name := range []string{"name", "dir"} {
		if f := cmd.Flag(name); f.Changed {
			skep += " --" + name + " " + words.Quote(f.Value.String())
		}
	}
	first := l.Machines()[0]
	_, err := fmt.Fprintf(cmd.OutOrStdout(), `
from this host:  eval "$(%[1]s env %[2]s)"; docker ps
on the LAN:      %[1]s exec hub -- docker -H tcp://%[3]s ps
in a machine:    %[1]s exec %[2]s -- docker ps
remove the lab:  %[1]s down
`, skep, first.Name, first.TCP())
	return err
}

func printExport(out io.Writer, name, value string) {
	fmt.Fprintf(out, "export %s=%s\n", name, words.Quote(value))
}
