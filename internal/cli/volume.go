package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

func newVolumeCommand() *cobra.Command {
	cmd := withSubcommandsOnly(&cobra.Command{Use: "volume", Short: "Find, move and back up the data of local volumes"},
		"create", "inspect", "prune", "remove", "rm")
	cmd.AddCommand(newVolumeListCommand(), newVolumeMoveCommand(), newVolumeUseCommand(), newVolumeGiveUpCommand(),
		newVolumeExportCommand(), newVolumeImportCommand(), newVolumeFailoverCommand())
	return cmd
}

func newVolumeUseCommand() *cobra.Command {
	var api apiFlags
	cmd := &cobra.Command{
		Use:   "use [flags] NAME NODE",
		Short: "Make the copy of a volume on a node the current one",
		Long: `Make the copy of a volume on a node the current one.

Use it if several nodes have a volume and the swarm cannot tell which is current, or to
go back to an older copy. Tasks that mount the volume then run on NODE, which is a
hostname or an ID. No file is copied or deleted: the copy that was current stays as an
older one. The command is refused while a task writes to that copy.

NAME may be the absolute path of a directory.

` + APIHelp,
		Example: `  skep volume use shop_db n2
  skep volume use /srv/uploads n2`,
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			manager, err := api.volumes()
			if err != nil {
				return err
			}
			return useVolume(cmd.Context(), manager, args[0], args[1], cmd.OutOrStdout())
		},
	}
	api.add(cmd.Flags())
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
	var api apiFlags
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

` + APIHelp,
		Example: `  skep volume give-up shop_db`,
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			manager, err := api.volumes()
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
	api.add(cmd.Flags())
	return cmd
}

const (
	// volumeRequestTimeout is longer than a manager waits for the leader.
	volumeRequestTimeout = 30 * time.Second
	maxVolumeResponse    = 256 << 20 // bytes
)

// volumeClient sends the requests below volumestatus.Path.
type volumeClient struct{ *extensionClient }

func (f *apiFlags) volumes() (volumeClient, error) {
	client, err := f.extensions()
	return volumeClient{client}, err
}

// refusalError is a response with an error status.
type refusalError struct {
	status  int
	message string
}

func (e *refusalError) Error() string { return e.message }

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
	return c.request(ctx, method, volumestatus.Path+path, query, result)
}

// request sends a request, and decodes the response into result unless that is nil. If the server refuses,
// the error is a *refusalError.
func (c *extensionClient) request(ctx context.Context, method, path string, query url.Values, result any) error {
	return c.exchange(ctx, method, path, query, http.NoBody, result)
}

// exchange is like request, with a body.
func (c *extensionClient) exchange(
	ctx context.Context, method, path string, query url.Values, body io.Reader, result any,
) error {
	resp, err := c.open(ctx, method, path, query, body)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if result == nil {
		return nil
	}
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxVolumeResponse)).Decode(result); err != nil {
		return fmt.Errorf("decode the manager's response: %w", err)
	}
	return nil
}

// open is like exchange, but returns the successful response.
func (c *extensionClient) open(
	ctx context.Context, method, path string, query url.Values, body io.Reader,
) (*http.Response, error) {
	resp, err := c.sendBody(ctx, method, path, query, body)
	if err != nil {
		return nil, fmt.Errorf("request to the manager at %s: %w", c.endpoint, err)
	}
	if resp.StatusCode < http.StatusMultipleChoices {
		return resp, nil
	}
	defer resp.Body.Close()
	var refusal struct{ Message string }
	err = json.NewDecoder(io.LimitReader(resp.Body, maxVolumeResponse)).Decode(&refusal)
	if err != nil || refusal.Message == "page not found" {
		refusal.Message = fmt.Sprintf("%s is not a swarm manager, or its skep is too old for this request (%s): "+
			"upgrade it, or set --host to another address", c.endpoint, resp.Status)
	}
	return nil, &refusalError{resp.StatusCode, refusal.Message}
}
