package swarmcmd

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/cli/screen"
	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/access/users"
)

func newUserCommand() *cobra.Command {
	cmd := command.WithSubcommandsOnly(&cobra.Command{Use: "user", Short: "Let others use the swarm without being root on it"})
	cmd.AddCommand(newUserAddCommand(), newUserListCommand(), newUserRemoveCommand())
	return cmd
}

func newUserListCommand() *cobra.Command {
	var asJSON bool
	cmd := command.WithClient(&cobra.Command{
		Use:     "ls [flags]",
		Aliases: []string{"list"},
		Short:   "List the users with their grants",
		Long:    "List the users with their grants.",
		Example: "  skep user ls",
		Args:    cobra.NoArgs,
	}, func(cmd *cobra.Command, manager *skepclient.Client, _ []string) error {
		all, err := manager.Users(cmd.Context())
		if err != nil {
			return err
		}
		if asJSON {
			return command.PrintJSON(cmd, command.NonNil(all))
		}
		return printUsers(cmd.OutOrStdout(), all, time.Now())
	})
	cmd.Flags().BoolVar(&asJSON, "json", false, "print a JSON array")
	return cmd
}

func printUsers(out io.Writer, all []users.Status, now time.Time) error {
	table := screen.NewTable(out)
	fmt.Fprintln(table, "NAME\tROLE\tSTACKS\tNETWORKS\tPORTS\tEXPIRES\tUID\tPROJECT MOUNTS")
	list := func(items []string) string { return cmp.Or(strings.Join(items, ","), "-") }
	for _, u := range all {
		stacks := list(u.Stacks)
		expires := expiryOf(&u.Record)
		uid := "-"
		if u.SeesAll() {
			stacks = "(all)"
		}
		if u.IsExpired(now) {
			expires += " (expired)"
		}
		if u.Account != nil {
			uid = fmt.Sprintf("%d on %s", u.Account.UID, u.Node)
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%t\n",
			u.Name, u.Role, stacks, list(u.Networks), list(portRanges(u.Ports)), expires, uid, u.ProjectMounts)
	}
	return table.Flush()
}

func expiryOf(u *users.Record) string {
	if u.Expires.IsZero() {
		return "never"
	}
	return u.Expires.UTC().Format("2006-01-02 15:04 UTC")
}

func portRanges(ports []access.PortRange) []string {
	texts := make([]string, len(ports))
	for i, p := range ports {
		texts[i] = p.String()
	}
	return texts
}

func newUserRemoveCommand() *cobra.Command {
	return command.WithClient(&cobra.Command{
		Use:     "rm [flags] USER...",
		Aliases: []string{"remove"},
		Short:   "Remove users and close their connections",
		Long: `Remove users and close their connections.

All managers refuse the next request of a removed user, and end its open streams, such as
docker logs -f and docker exec. The user's services keep running.`,
		Example: "  skep user rm ci",
		Args:    cobra.MinimumNArgs(1),
	}, func(cmd *cobra.Command, manager *skepclient.Client, names []string) error {
		var failures []error // a misspelled name must not keep the other users in
		for _, name := range names {
			err := checkUserName(name)
			if err == nil {
				err = manager.RemoveUser(cmd.Context(), name)
			}
			if err == nil {
				fmt.Fprintln(cmd.OutOrStdout(), name)
			}
			failures = append(failures, err)
		}
		return errors.Join(failures...)
	})
}

// checkUserName refuses names that cannot be part of a path. The manager checks the rest.
func checkUserName(name string) error {
	if strings.Trim(name, ".") == "" || strings.Contains(name, "/") {
		return command.Usagef("%q is not the name of a user", name)
	}
	return nil
}
