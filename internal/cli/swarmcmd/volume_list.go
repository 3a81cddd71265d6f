package swarmcmd

import (
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/cli/volumetext"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

func newVolumeListCommand() *cobra.Command {
	var api command.APIFlags
	var asJSON, noSize bool
	cmd := &cobra.Command{
		Use:     "ls [flags]",
		Aliases: []string{"list"},
		Short:   "List the local volumes of all nodes, with their copies",
		Long: `List the local volumes of all nodes, with their copies.

Each row is a named volume on one node, or a directory that a service with the label
skep.volume-policy=wait writes to. Tasks run where the "current" copy is. The copies of
global services, further replicas and plain containers are "untracked". A size is "?"
for a directory, or if the node does not report it within 10 seconds.

` + command.APIHelp,
		Example: `  skep volume ls
  skep volume ls --no-size --json`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			manager, err := connectVolumes(&api)
			if err != nil {
				return err
			}
			var list []volumestatus.Volume
			query := url.Values{"size": {strconv.FormatBool(!noSize)}}
			if err := manager.call(cmd.Context(), http.MethodGet, "", query, &list); err != nil {
				return err
			}
			if asJSON {
				return json.NewEncoder(cmd.OutOrStdout()).Encode(list)
			}
			return volumetext.PrintList(cmd.OutOrStdout(), list, time.Now())
		},
	}
	flags := cmd.Flags()
	api.Add(flags)
	flags.BoolVar(&asJSON, "json", false, "print a JSON array")
	flags.BoolVar(&noSize, "no-size", false, "do not measure the volumes")
	return cmd
}
