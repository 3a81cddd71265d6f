package swarmcmd

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/lib/durable"
	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/access/users"
)

// userAddFlags are the unparsed flags of `skep user add`.
type userAddFlags struct {
	role, expires           string
	stacks, networks, ports []string
	address, uid, output    string
	replace, projectMounts  bool
}

func newUserAddCommand() *cobra.Command {
	var f userAddFlags
	cmd := command.WithClient(&cobra.Command{
		Use:   "add [flags] USER",
		Short: "Add a user, and write a file for docker context import",
		Long: `Add a user, and write a file for docker context import.

The file has the user's private key, which is made here and never sent to the swarm. It
works with managers that run skep daemon --user-listen. With --uid, the user is an account
on the manager instead, needs no file, and connects to the socket of --user-socket.

To renew a certificate or change a grant, repeat the command with --replace and the whole
grant. The former file then stops working.`,
		Example: `  skep user add ci --role deployer --stack shop --network proxy \
    --ports 8000-8099 -o ci.zip
  docker context import prod ci.zip
  skep user add ana --role viewer --uid ana`,
		Args: cobra.ExactArgs(1),
	}, func(cmd *cobra.Command, manager *skepclient.Client, args []string) error {
		req, err := f.request(args[0])
		if err != nil {
			return err
		}
		if req.Account != "" {
			return addAccount(cmd, manager, req)
		}
		return addWithCertificate(cmd, manager, req, f.output)
	})
	flags := cmd.Flags()
	flags.StringVar(&f.role, "role", "", "`ROLE` of the user: viewer, deployer or admin (required)")
	flags.StringSliceVar(&f.stacks, "stack", nil,
		"`NAME` of a stack that the role applies to; can be repeated (default for viewers: all)")
	flags.StringSliceVar(&f.networks, "network", nil,
		"`NAME` of a network outside the stacks that a deployer's services may join; can be repeated")
	flags.StringSliceVar(&f.ports, "ports", nil,
		"`RANGE` of ports that a deployer's services may publish, such as 8080 or 8000-8099; can be repeated")
	flags.BoolVar(&f.projectMounts, "project-mounts", false,
		"let a deployer update services with the paths of their project, such as ./data, that an admin has deployed")
	flags.StringVar(&f.expires, "expires", "",
		"`DURATION` after which the user expires, such as 12h or 30d; at most 730d (default: 90d; with --uid, never)")
	flags.StringVar(&f.address, "address", "",
		"`HOST:PORT` at which the user reaches a manager (default: this manager's address)")
	flags.StringVar(&f.uid, "uid", "", "`ACCOUNT` on the manager, by number or name, in place of a certificate")
	flags.StringVarP(&f.output, "output", "o", "", "`FILE` to write, with mode 0600 (default: standard output)")
	flags.BoolVar(&f.replace, "replace", false, "replace the user if it exists, and revoke its certificate")
	return cmd
}

// request validates the flags. The manager checks the grant.
func (f *userAddFlags) request(name string) (*users.AddRequest, error) {
	req := &users.AddRequest{
		User:    access.User{Name: name, Role: access.Role(f.role), Stacks: f.stacks, Networks: f.networks, ProjectMounts: f.projectMounts},
		Replace: f.replace, Address: f.address, Account: f.uid,
	}
	switch {
	case f.role == "":
		return nil, command.Usagef("--role is required: viewer, deployer or admin")
	case f.uid != "" && (f.output != "" || f.address != ""):
		return nil, command.Usagef("--output and --address are for certificates: a user with --uid needs no file")
	}
	for _, text := range f.ports {
		ports, err := access.ParsePorts(text)
		if err != nil {
			return nil, command.Usagef("--ports: %w", err)
		}
		req.Ports = append(req.Ports, ports)
	}
	var err error
	if req.Lifetime, err = parseLifetime(f.expires); err != nil {
		return nil, err
	}
	return req, checkUserName(name)
}

// parseLifetime parses a duration of Go or a number of days. It returns 0 for "".
func parseLifetime(text string) (time.Duration, error) {
	const day = 24 * time.Hour
	if text == "" {
		return 0, nil
	}
	lifetime, err := time.ParseDuration(text)
	if number, ok := strings.CutSuffix(text, "d"); ok {
		var days uint64
		days, err = strconv.ParseUint(number, 10, 16)
		lifetime = time.Duration(days) * day
	}
	if err != nil || lifetime < users.MinLifetime || lifetime > users.MaxLifetime {
		return 0, command.Usagef("--expires: want a duration from 1s to %dd, such as 12h or 30d, not %q",
			users.MaxLifetime/day, text)
	}
	return lifetime, nil
}

func addAccount(cmd *cobra.Command, manager *skepclient.Client, req *users.AddRequest) error {
	added, err := manager.AddUser(cmd.Context(), req)
	if err != nil {
		return err
	}
	fmt.Fprintf(cmd.OutOrStdout(), "Added the %s %s (expires: %s). The account %s connects with one of:\n"+
		"  docker -H unix://%[5]s\n  docker -H ssh://ACCOUNT@MANAGER%[5]s\n",
		added.Role, added.Name, expiryOf(&added.Record), req.Account, added.Socket)
	printWarnings(cmd, added.Warnings...)
	return nil
}

// addWithCertificate stores the user only after its file is written. path is empty for standard output.
func addWithCertificate(cmd *cobra.Command, manager *skepclient.Client, req *users.AddRequest, path string) error {
	out, err := openKeyOutput(cmd.OutOrStdout(), path, req.Replace)
	if err != nil {
		return err
	}
	defer out.discard()
	key, request, err := users.NewKey()
	if err != nil {
		return err
	}
	req.CertificateRequest = request
	issued, err := manager.IssueCertificate(cmd.Context(), req)
	if err != nil {
		return err
	}
	content, err := users.ContextFile(req.Name, &issued, key)
	if err == nil {
		err = out.write(content)
	}
	if err != nil {
		return fmt.Errorf("write the file of %s; no user was changed: %w", req.Name, err)
	}
	req.CertificateRequest, req.Certificate = nil, issued.Certificate
	added, err := manager.AddUser(cmd.Context(), req)
	if err != nil {
		return fmt.Errorf("store the user; run the command again, with --replace if skep user ls shows it: %w", err)
	}
	if err := out.commit(); err != nil {
		return fmt.Errorf("%s was stored, but not its file; run the command again with --replace: %w", req.Name, err)
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "Added the %s %s at %s (expires: %s).\n"+
		"The file has a private key. Its user runs: docker context import NAME FILE\n",
		added.Role, added.Name, issued.Address, expiryOf(&added.Record))
	printWarnings(cmd, append(added.Warnings, issued.Warning)...)
	return nil
}

func printWarnings(cmd *cobra.Command, warnings ...string) {
	for _, warning := range warnings {
		if warning != "" {
			fmt.Fprintf(cmd.ErrOrStderr(), "Warning: %s.\n", warning)
		}
	}
}

// keyOutput is the destination of a file with a private key.
type keyOutput struct {
	to        io.Writer
	temporary *os.File // becomes path at commit; nil for standard output
	path      string
}

// openKeyOutput overwrites a file only with replace: it may be the only copy of another key.
func openKeyOutput(stdout io.Writer, path string, replace bool) (*keyOutput, error) {
	if path != "" && path != "-" {
		info, err := os.Lstat(path)
		switch {
		case err != nil:
		case !info.Mode().IsRegular():
			return nil, fmt.Errorf("--output: %s is not a regular file", path)
		case info.Size() > 0 && !replace:
			return nil, fmt.Errorf("--output: %s exists already: choose another file, or renew its user with --replace", path)
		}
		file, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+"-*")
		if err != nil {
			return nil, fmt.Errorf("--output: %w", err)
		}
		return &keyOutput{to: file, temporary: file, path: path}, nil
	}
	if file, ok := stdout.(*os.File); ok {
		if term.IsTerminal(int(file.Fd())) {
			return nil, errors.New("the output is a zip file, not for a terminal: use -o FILE, or redirect it")
		}
		if info, err := file.Stat(); err == nil && info.Mode().IsRegular() {
			_ = file.Chmod(0o600) // the shell has made it with the umask; some file systems have no modes
		}
	}
	return &keyOutput{to: stdout}, nil
}

func (o *keyOutput) write(content []byte) error {
	if _, err := o.to.Write(content); err != nil || o.temporary == nil {
		return err
	}
	return o.temporary.Sync()
}

func (o *keyOutput) commit() error {
	if o.temporary == nil {
		return nil
	}
	return durable.Commit(o.temporary, o.path)
}

func (o *keyOutput) discard() {
	if o.temporary != nil {
		durable.Discard(o.temporary)
	}
}
