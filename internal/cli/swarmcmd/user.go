package swarmcmd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/api/users"
)

func newUserCommand() *cobra.Command {
	cmd := command.WithSubcommandsOnly(&cobra.Command{Use: "user", Short: "Let others use the swarm without being root on it"})
	cmd.AddCommand(newUserAddCommand(), newUserListCommand(), newUserRemoveCommand())
	return cmd
}

func newUserListCommand() *cobra.Command {
	var api command.APIFlags
	cmd := &cobra.Command{
		Use:     "ls [flags]",
		Aliases: []string{"list"},
		Short:   "List the users with their grants",
		Long:    "List the users with their grants.\n\n" + command.APIHelp,
		Example: "  skep user ls",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			manager, err := connectUsers(&api)
			if err != nil {
				return err
			}
			var all []users.Status
			if err := manager.call(cmd.Context(), http.MethodGet, "", nil, &all); err != nil {
				return err
			}
			return printUsers(cmd.OutOrStdout(), all, time.Now())
		},
	}
	api.Add(cmd.Flags())
	return cmd
}

func printUsers(out io.Writer, all []users.Status, now time.Time) error {
	table := tabwriter.NewWriter(out, 0, 0, 3, ' ', 0)
	fmt.Fprintln(table, "NAME\tROLE\tSTACKS\tNETWORKS\tPORTS\tEXPIRES\tUID")
	list := func(items []string) string { return cmp.Or(strings.Join(items, ","), "-") }
	for _, u := range all {
		stacks, expires, uid := list(u.Stacks), expiryOf(&u.Record), "-"
		if u.SeesAll() {
			stacks = "(all)"
		}
		if u.IsExpired(now) {
			expires += " (expired)"
		}
		if u.Account != nil {
			uid = fmt.Sprintf("%d on %s", u.Account.UID, u.Node)
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n",
			u.Name, u.Role, stacks, list(u.Networks), list(portRanges(u.Ports)), expires, uid)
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
	var api command.APIFlags
	cmd := &cobra.Command{
		Use:     "rm [flags] NAME...",
		Aliases: []string{"remove"},
		Short:   "Remove users and close their connections",
		Long: `Remove users and close their connections.

All managers refuse the next request of a removed user, and end its open streams, such as
docker logs -f and docker exec. The user's services keep running.

` + command.APIHelp,
		Example: "  skep user rm ci",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, names []string) error {
			manager, err := connectUsers(&api)
			if err != nil {
				return err
			}
			var failures []error // a misspelled name must not keep the other users in
			for _, name := range names {
				err := checkUserName(name)
				if err == nil {
					err = manager.call(cmd.Context(), http.MethodDelete, "/"+name, nil, nil)
				}
				if err == nil {
					fmt.Fprintln(cmd.OutOrStdout(), name)
				}
				failures = append(failures, err)
			}
			return errors.Join(failures...)
		},
	}
	api.Add(cmd.Flags())
	return cmd
}

// checkUserName refuses names that cannot be part of a path. The manager checks the rest.
func checkUserName(name string) error {
	if strings.Trim(name, ".") == "" || strings.Contains(name, "/") {
		return fmt.Errorf("%q is not the name of a user", name)
	}
	return nil
}

const (
	// userRequestTimeout is longer than a manager waits for the leader.
	userRequestTimeout = 40 * time.Second
	maxUserResponse    = 16 << 20 // bytes
)

// userClient sends the requests at and below users.Path.
type userClient struct{ *command.ExtensionClient }

func connectUsers(f *command.APIFlags) (userClient, error) {
	client, err := f.Extensions()
	return userClient{client}, err
}

// call sends a request with body as JSON, and decodes the response into result. Both may be nil. If the server refuses,
// the error is a *command.RefusalError.
func (c userClient) call(ctx context.Context, method, path string, body, result any) error {
	ctx, cancel := context.WithTimeout(ctx, userRequestTimeout)
	defer cancel()
	var encoded bytes.Buffer
	if body != nil {
		if err := json.NewEncoder(&encoded).Encode(body); err != nil {
			return err
		}
	}
	address := url.URL{Scheme: "http", Host: "skep", Path: users.Path + path}
	r, err := http.NewRequestWithContext(ctx, method, address.String(), &encoded)
	if err != nil {
		return err
	}
	r.Header.Set("Content-Type", "application/json")
	resp, err := c.HTTP.Do(r)
	if err != nil {
		return fmt.Errorf("request to the manager at %s: %w", c.Endpoint, err)
	}
	defer resp.Body.Close()
	response := json.NewDecoder(io.LimitReader(resp.Body, maxUserResponse))
	if resp.StatusCode >= http.StatusMultipleChoices {
		var refusal struct{ Message string }
		if response.Decode(&refusal) != nil || refusal.Message == "page not found" {
			refusal.Message = fmt.Sprintf("%s is not a swarm manager with a version of skep that has users (%s): "+
				"set --host to the address of one", c.Endpoint, resp.Status)
		}
		return &command.RefusalError{Status: resp.StatusCode, Message: refusal.Message}
	}
	if result == nil {
		return nil
	}
	if err := response.Decode(result); err != nil {
		return fmt.Errorf("decode the manager's response: %w", err)
	}
	return nil
}
