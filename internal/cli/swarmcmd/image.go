package swarmcmd

import (
	"github.com/moby/moby/client/pkg/jsonmessage"
	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/skepclient"
)

func newImageCommand() *cobra.Command {
	cmd := command.WithSubcommandsOnly(&cobra.Command{Use: "image", Short: "Copy images between nodes"},
		"build", "history", "import", "inspect", "list", "load", "ls", "prune", "pull", "push", "remove", "rm",
		"save", "tag")
	cmd.AddCommand(newImageCopyCommand())
	return cmd
}

func newImageCopyCommand() *cobra.Command {
	var to []string
	cmd := command.WithClient(&cobra.Command{
		Use:   "copy [flags] IMAGE",
		Short: "Copy an image to other nodes without a registry",
		Long: `Copy an image to other nodes without a registry.

At least one node must have the image. Without --to, it is copied to every node that
does not have it. This needs a swarm manager or skep manage.`,
		Example: `  skep image copy shop:7
  skep image copy --to n4 --to n5 shop:7`,
		Args: cobra.ExactArgs(1),
	}, func(cmd *cobra.Command, manager *skepclient.Client, args []string) error {
		progress, err := manager.CopyImage(cmd.Context(), args[0], to)
		if err != nil {
			return err
		}
		defer progress.Close()
		return jsonmessage.DisplayStream(progress, cmd.OutOrStdout())
	})
	cmd.Flags().StringArrayVar(&to, "to", nil, "name of a `NODE` to copy the image to; can be repeated (default: all nodes)")
	return cmd
}
