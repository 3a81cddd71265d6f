package swarmcmd

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

func newVolumeCommand() *cobra.Command {
	cmd := command.WithSubcommandsOnly(&cobra.Command{Use: "volume", Short: "Find, move and back up the data of local volumes"},
		"create", "inspect", "prune", "remove", "rm")
	cmd.AddCommand(newVolumeListCommand(), newVolumeMoveCommand(), newVolumeUseCommand(), newVolumeGiveUpCommand(),
		newVolumeExportCommand(), newVolumeImportCommand(), newVolumeFailoverCommand())
	return cmd
}

func newVolumeUseCommand() *cobra.Command {
	var api command.APIFlags
	cmd := &cobra.Command{
		Use:   "use [flags] NAME NODE",
		Short: "Make the copy of a volume on a node the current one",
		Long: `Make the copy of a volume on a node the current one.

Use it if several nodes have a volume and the swarm cannot tell which is current, or to
go back to an older copy. Tasks that mount the volume then run on NODE, which is a
hostname or an ID. No file is copied or deleted: the copy that was current stays as an
older one. The command is refused while a task writes to that copy.

NAME may be the absolute path of a directory.

` + command.APIHelp,
		Example: `  skep volume use shop_db n2
  skep volume use /srv/uploads n2`,
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			manager, err := connectVolumes(&api)
			if err != nil {
				return err
			}
			return useVolume(cmd.Context(), manager, args[0], args[1], cmd.OutOrStdout())
		},
	}
	api.Add(cmd.Flags())
	return cmd
}

func useVolume(ctx context.Context, manager volumeClient, name, node string, out io.Writer) error {
	var before volumestatus.Volume
	_ = manager.call(ctx, http.MethodGet, "/"+name, nil, &before) // without a record, it has no standby
	var resp volumestatus.UseResponse
	if err := manager.post(ctx, name, "use", url.Values{"node": {node}}, &resp); err != nil {
		return err
	}
	fmt.Fprintf(out, "The copy of %s on %s is the current one. Tasks that mount it run there.\n", name, node)
	fmt.Fprintln(out, "No file was deleted; skep volume ls shows the other copies.")
	staysAtHome := before.Current != nil && (before.Current.Node.Hostname == node || before.Current.Node.ID == node)
	if s := before.Standby; s != nil && !s.Time.IsZero() && !staysAtHome {
		fmt.Fprintf(out, "Warning: that is not the standby, which has the data of %s and may be newer. It becomes the "+
			"volume %s. To get its data, stop the service, and export and import that.\n",
			s.TimeText(), localvolume.OlderName(name, s.Time))
	}
	if !resp.Verified {
		fmt.Fprintf(out, "Warning: %s could not be asked whether it has the volume.\n", node)
	}
	return nil
}

func newVolumeGiveUpCommand() *cobra.Command {
	var api command.APIFlags
	cmd := &cobra.Command{
		Use:   "give-up [flags] NAME...",
		Short: "Let a service start without the data of a volume",
		Long: `Let a service start without the data of a volume.

Use it if the data is lost, or its node will not return: tasks wait even after docker
node rm. The next task starts with an empty volume. No file is deleted: if the node
returns, its copy is an older one, and skep volume use makes it current again. The
command is refused while a task writes to the volume.

NAME may be the absolute path of a directory. Its next task needs a node on which that
directory is empty.

` + command.APIHelp,
		Example: `  skep volume give-up shop_db`,
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			manager, err := connectVolumes(&api)
			if err != nil {
				return err
			}
			for _, name := range args {
				if err := manager.post(cmd.Context(), name, "give-up", nil, nil); err != nil {
					return err
				}
				fmt.Fprintf(cmd.OutOrStdout(), "Gave up the volume %s. The next task that mounts it starts with an "+
					"empty volume.\nNo file was deleted. To go back to a copy: skep volume use %[1]s NODE\n", name)
			}
			return nil
		},
	}
	api.Add(cmd.Flags())
	return cmd
}

const (
	// volumeRequestTimeout is longer than a manager waits for the leader.
	volumeRequestTimeout = 30 * time.Second
)

// volumeClient sends the requests below volumestatus.Path.
type volumeClient struct{ *command.ExtensionClient }

func connectVolumes(f *command.APIFlags) (volumeClient, error) {
	client, err := f.Extensions()
	return volumeClient{client}, err
}

// post sends a command for a volume.
func (c volumeClient) post(ctx context.Context, name, command string, query url.Values, result any) error {
	if _, err := volumeRoute(name, ""); err != nil {
		return err
	}
	return c.call(ctx, http.MethodPost, "/"+name+"/"+command, query, result)
}

func volumeRoute(name, suffix string) (string, error) {
	if name == "" || strings.Index(name, "/") > 0 {
		return "", fmt.Errorf("%q is not the name of a volume: give the name without a node, or the absolute path of a "+
			"directory, as skep volume ls shows it", name)
	}
	return volumestatus.Path + "/" + name + suffix, nil
}

// call is request for a route below those of volumes.
func (c volumeClient) call(ctx context.Context, method, path string, query url.Values, result any) error {
	ctx, cancel := context.WithTimeout(ctx, volumeRequestTimeout)
	defer cancel()
	return c.Request(ctx, method, volumestatus.Path+path, query, result)
}
