package repaircmd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/swarm/node"
)

func newRestoreCommand() *cobra.Command {
	var r node.RestoreRequest
	var keyFile, docker, unlockKeyFile string
	var showsKey bool
	cmd := &cobra.Command{
		Use:   "restore [flags] {FILE | --from-docker DIRECTORY}",
		Short: "Restore a swarm's state, without volumes, from a backup or a Docker manager",
		Long: `Restore a swarm from a backup, or from a Docker manager's directory.

` + noVolumes + `
To bring stacks back with their data, use skep snapshot restore.

This command creates the state directory of a single manager. Start skep daemon with
this directory to run a swarm with the nodes, services, secrets and join tokens of
the backup. The old managers must not run any more: they would form a second swarm
with the same identity.

Workers that know a manager at this manager's address reconnect automatically. For
the others, run skep reconnect with their addresses; engines without skep have to leave
the swarm and join it again.

With --from-docker, the state comes from the directory in which a Docker manager keeps
its swarm, usually /var/lib/docker/swarm. This is for swarms that have lost the
majority of their managers for good; if a majority can be started again, do that
instead. Stop Docker Engine first, or use a copy made after it was stopped. The
directory is only read. Containers of workers keep running.

If the directories of several Docker managers are left, the one with the highest term
has the newest state; if terms are equal, the one with the highest entry. The command
prints both, so try each with a --state-dir of its own.`,
		Example: `  skep restore --key-file backup.key swarm.backup && skep daemon
  skep restore --from-docker /var/lib/docker/swarm`,
		Args: func(_ *cobra.Command, args []string) error {
			switch {
			case docker == "" && len(args) != 1:
				return errors.New("name the FILE of a backup, or a Docker manager's directory with --from-docker")
			case docker != "" && len(args) != 0:
				return errors.New("restore either from a FILE or with --from-docker, not both")
			case docker == "" && unlockKeyFile != "":
				return command.Usagef("--unlock-key-file belongs to --from-docker: a backup has a key of its own, --key-file")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := command.CheckStateDir(r.Dir); err != nil {
				return err
			}
			var summary string
			var err error
			if docker != "" {
				summary, err = restoreFromDocker(r, docker, unlockKeyFile)
			} else {
				summary, err = restoreBackup(cmd, r, args[0], keyFile, showsKey)
			}
			if err == nil {
				_, err = fmt.Fprint(cmd.OutOrStdout(), summary)
			}
			return err
		},
	}
	flags := cmd.Flags()
	flags.StringVarP(&r.Dir, "state-dir", "d", command.DefaultStateDir, "`DIRECTORY` for the new manager's state")
	flags.StringVar(&r.Listen, "listen-addr", "", "`ADDRESS` or interface on which the manager will listen (default 0.0.0.0:2377, or that of the Docker manager)")
	flags.StringVar(&r.Advertise, "advertise-addr", "", "`ADDRESS` or interface advertised to other nodes (default: this machine's address, if it has only one, or that of the Docker manager)")
	flags.StringVar(&keyFile, "key-file", "", "`FILE` with the backup key (default: $"+backupKeyEnv+")")
	flags.StringVar(&docker, "from-docker", "", "`DIRECTORY` with the swarm of a stopped Docker manager, or a copy of it")
	flags.StringVar(&unlockKeyFile, "unlock-key-file", "", "`FILE` with the unlock key of the Docker managers, if autolock is enabled (default: $SKEP_UNLOCK_KEY)")
	flags.BoolVar(&showsKey, "show-unlock-key", false, "print the unlock key that the backup has, if autolock is enabled")
	cmd.MarkFlagsMutuallyExclusive("from-docker", "key-file")
	cmd.MarkFlagsMutuallyExclusive("from-docker", "show-unlock-key")
	return cmd
}

func restoreBackup(cmd *cobra.Command, r node.RestoreRequest, path, keyFile string, showsKey bool) (string, error) {
	if err := checkBackupFile(path); err != nil {
		return "", err
	}
	key, made, err := backupKey(keyFile, os.Getenv)
	switch {
	case err != nil:
		return "", err
	case made:
		return "", errors.New("restoring a backup needs its key: provide it with --key-file or $" + backupKeyEnv + ". " +
			noVolumes + " To bring data back, use skep snapshot restore")
	}
	from := cmd.InOrStdin()
	if path != "-" {
		file, err := os.Open(path)
		if err != nil {
			return "", err
		}
		defer file.Close()
		from = file
	}
	restored, err := node.Restore(r, from, key)
	if err != nil {
		return "", fmt.Errorf("restore %s: %w", path, err)
	}
	return restoreSummary(restored, r.Dir, showsKey), nil
}

// checkBackupFile returns an error if path is missing or a directory. The user may have named a stack then.
func checkBackupFile(path string) error {
	if path == "-" {
		return nil
	}
	found, err := os.Stat(path)
	isMissing := errors.Is(err, fs.ErrNotExist)
	if err != nil && !isMissing {
		return err
	}
	if !isMissing && !found.IsDir() {
		return nil
	}
	stack := path
	if strings.ContainsAny(path, "/.") {
		stack = "STACK"
	}
	return fmt.Errorf("there is no file %s. skep restore reads a file of skep backup, which has no volumes. "+
		"To bring a stack back with its data, run skep snapshot restore %s", path, stack)
}

func restoreSummary(r *node.Restored, dir string, showsKey bool) string {
	var b strings.Builder
	describeRestored(&b, r, dir)
	fmt.Fprintln(&b, "Start it with skep socket on, or without the package with skep daemon.")
	if len(r.Managers) > 0 {
		fmt.Fprintf(&b, "Do not start these previous managers with their old state:\n  %s\n", strings.Join(r.Managers, "\n  "))
	}
	fmt.Fprintln(&b, noVolumes, "To bring lost data back, use skep snapshot restore.")
	b.WriteString(describeHomes(r.Volumes))
	fmt.Fprintln(&b, "Join tokens and users are those of the backup, even if they were rotated or removed since.")
	switch {
	case r.UnlockKey == "":
	case showsKey:
		fmt.Fprintln(&b, "Autolock is enabled: docker swarm unlock will ask for the key", r.UnlockKey)
	default:
		fmt.Fprintln(&b, "Autolock is enabled: docker swarm unlock will ask for the unlock key from the time of the backup.\n"+
			"If you do not have it, restore into another directory with --show-unlock-key.")
	}
	return b.String()
}

// describeHomes says what happens to the volumes of a state that may be outdated.
func describeHomes(volumes []string) string {
	if len(volumes) == 0 {
		return ""
	}
	return "These volumes were last known here:\n  " + strings.Join(volumes, "\n  ") + `
Before a new task gets one, the nodes are asked for their copies. If another copy may be newer, the task waits
for skep volume use. A node that is down cannot be asked, so start all nodes that may have data first.
`
}

func describeRestored(b *strings.Builder, r *node.Restored, dir string) {
	fmt.Fprintf(b, "Swarm %s is restored in %s: %d nodes, %d services.\n", r.ClusterID, dir, r.Nodes, r.Services)
	fmt.Fprintf(b, "Its manager is now node %s at %s. ", r.NodeID, r.Advertise)
}
