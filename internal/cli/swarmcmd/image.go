package swarmcmd

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"

	"github.com/moby/moby/client/pkg/jsonmessage"
	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
)

func newImageCommand() *cobra.Command {
	cmd := command.WithSubcommandsOnly(&cobra.Command{Use: "image", Short: "Copy images between nodes"},
		"build", "history", "import", "inspect", "list", "load", "ls", "prune", "pull", "push", "remove", "rm",
		"save", "tag")
	cmd.AddCommand(newImageCopyCommand())
	return cmd
}

func newImageCopyCommand() *cobra.Command {
	var api command.APIFlags
	var to []string
	cmd := &cobra.Command{
		Use:   "copy [flags] IMAGE",
		Short: "Copy an image to other nodes without a registry",
		Long: `Copy an image to other nodes without a registry.

At least one node must have the image. Without --to, it is copied to every node that
does not have it. This needs a swarm manager or skep manage.

` + command.APIHelp,
		Example: `  skep image copy shop:7
  skep image copy --to n4 --to n5 shop:7`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			manager, err := api.Extensions()
			if err != nil {
				return err
			}
			return copyImage(cmd.Context(), manager, args[0], to, cmd.OutOrStdout())
		},
	}
	flags := cmd.Flags()
	api.Add(flags)
	flags.StringArrayVar(&to, "to", nil, "name of a `NODE` to copy the image to; can be repeated (default: all nodes)")
	return cmd
}

func copyImage(ctx context.Context, manager *command.ExtensionClient, image string, to []string, out io.Writer) error {
	host := manager.Endpoint
	resp, err := manager.Send(ctx, http.MethodPost, "/images/"+image+"/copy", url.Values{"to": to})
	if err != nil {
		return fmt.Errorf("request to the manager at %s: %w", host, err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		var refusal struct{ Message string }
		if json.NewDecoder(io.LimitReader(resp.Body, 4<<10)).Decode(&refusal) != nil || refusal.Message == "page not found" {
			return fmt.Errorf("%s is not a manager that can copy images (%s): set --host to the address of one", host, resp.Status)
		}
		return fmt.Errorf("%s", refusal.Message)
	}
	return jsonmessage.DisplayStream(resp.Body, out)
}
