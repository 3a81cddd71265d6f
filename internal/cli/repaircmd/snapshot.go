package repaircmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/crypto/ssh"
	"golang.org/x/term"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/cli/volumetext"
	"github.com/skep/skep/internal/deploy"
	"github.com/skep/skep/internal/lib/restic"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/swarm/model/snapshot"
)

func newSnapshotCommand() *cobra.Command {
	cmd := command.WithSubcommandsOnly(&cobra.Command{Use: "snapshot", Short: "Save stacks with their data, and bring them back"})
	create := command.WithClient(&cobra.Command{
		Use: "create [flags] [STACK...]", Short: "Save stacks now", Example: "  skep snapshot create shop",
		Long: "Save stacks now. Without STACK, save all stacks and the swarm's state.",
	}, createSnapshots)
	check := command.WithClient(&cobra.Command{
		Use: "check [flags]", Short: "Read all data in the repository", Args: cobra.NoArgs, Example: "  skep snapshot check",
		Long: `Read all data in the repository, and report any damage. The daily checks read a large repository only in part.

After a repair, this ends the fault about the damage. No snapshot can be saved while it runs.`,
	}, checkRepository)
	cmd.AddCommand(newSnapshotSetupCommand(), create, newSnapshotListCommand(), newSnapshotRestoreCommand(), check)
	return cmd
}

func checkRepository(cmd *cobra.Command, api *skepclient.Client, _ []string) error {
	out := volumetext.NewProgress(cmd.OutOrStdout())
	_, err := api.PostSnapshots(cmd.Context(), snapshot.CheckPath, snapshot.CheckRequest{}, out.ShowEvent)
	return err
}

func createSnapshots(cmd *cobra.Command, api *skepclient.Client, stacks []string) error {
	out := volumetext.NewProgress(cmd.OutOrStdout())
	defer out.ClearBar()
	_, err := api.PostSnapshots(cmd.Context(), snapshot.CreatePath, snapshot.CreateRequest{Stacks: stacks}, out.ShowEvent)
	return err
}

func newSnapshotSetupCommand() *cobra.Command {
	var request snapshot.SetupRequest
	cmd := command.WithClient(&cobra.Command{
		Use: "setup [flags] [REPOSITORY]", Short: "Save all stacks regularly to a restic repository", Args: cobra.MaximumNArgs(1),
		Long: `Save all stacks to a restic repository, now and regularly. It is created if there is none.

Credentials such as AWS_ACCESS_KEY_ID come from the environment, as for restic.
Without REPOSITORY, the command changes only what its flags say, and prints the settings.`,
		Example: "  skep snapshot setup --ssh-key backup.key sftp:backup@vault.example.com:skep",
	}, func(cmd *cobra.Command, api *skepclient.Client, args []string) (err error) {
		if request.Off && (len(args) > 0 || request.Schedule != "" || request.Keep != "") {
			return command.Usagef("--off takes no repository and no other setting")
		}
		if request.Repository, err = readRepository(cmd, strings.Join(args, "")); err != nil {
			return err
		}
		out := volumetext.NewProgress(cmd.OutOrStdout())
		_, err = api.PostSnapshots(cmd.Context(), snapshot.SetupPath, request, out.ShowEvent)
		if err != nil || request.Off {
			return err
		}
		now, err := api.Snapshots(cmd.Context())
		if err == nil {
			out.Printf("Snapshots go to %s, with the schedule %q and the retention %s.", now.Repository, now.Schedule, now.Keep)
		}
		if err != nil || request.Repository == nil {
			return err
		}
		out.Printf("Keep the address, the credentials and the password away from these machines: a restore after their loss needs them.")
		return createSnapshots(cmd, api, nil)
	})
	cmd.Flags().StringVar(&request.Schedule, "schedule", "",
		"`CRON` line that says when to save (default: unchanged, or "+snapshot.DefaultSchedule+", in UTC)")
	cmd.Flags().StringVar(&request.Keep, "keep", "",
		"`RULES` for which snapshots to keep, or all (default: unchanged, or "+snapshot.DefaultKeep+")")
	cmd.Flags().BoolVar(&request.Off, "off", false, "stop saving, and forget the repository; its snapshots stay")
	return withCredentials(cmd)
}

func newSnapshotListCommand() *cobra.Command {
	cmd := command.WithClient(&cobra.Command{
		Use: "ls [flags] [STACK...]", Aliases: []string{"list"}, Short: "List the snapshots",
		Long: "List the snapshots in the repository, the oldest first.", Example: "  skep snapshot ls shop",
	}, func(cmd *cobra.Command, api *skepclient.Client, stacks []string) (err error) {
		request := snapshot.ListRequest{Stacks: stacks}
		if request.From, err = readRepository(cmd, cmd.Flag("from").Value.String()); err != nil {
			return err
		}
		found, err := api.PostSnapshots(cmd.Context(), snapshot.ListPath, request, volumetext.NewProgress(cmd.ErrOrStderr()).ShowEvent)
		if err != nil {
			return err
		}
		if asJSON, _ := cmd.Flags().GetBool("json"); asJSON {
			return command.PrintJSON(cmd, command.NonNil(found.Snapshots))
		}
		return printSnapshots(cmd.OutOrStdout(), found.Snapshots, found.Swarm)
	})
	cmd.Flags().String("from", "", fromUsage)
	cmd.Flags().Bool("json", false, "print a JSON array")
	return withCredentials(cmd)
}

// printSnapshots prints a table. It has a column for the swarm if some snapshot is not from ownSwarm.
func printSnapshots(to io.Writer, all []snapshot.Summary, ownSwarm string) error {
	row := "%s\t%s\t%s\t%[4]s\n"
	if slices.ContainsFunc(all, func(s snapshot.Summary) bool { return s.Swarm != cmp.Or(ownSwarm, all[0].Swarm) }) {
		row = "%s\t%s\t%s\t%s\t%s\n"
	}
	table := tabwriter.NewWriter(to, 0, 0, 3, ' ', 0)
	fmt.Fprintf(table, row, "ID", "STACK", "TIME", "SIZE", "SWARM")
	for _, s := range all {
		size := volumetext.Size(s.Size)
		if s.Incomplete {
			size += " (incomplete)"
		}
		swarm := s.Swarm
		if s.Swarm == ownSwarm {
			swarm += " (this one)"
		} else if len(s.Managers) > 0 {
			swarm += " (on " + words.List(words.First(s.Managers, 3)) + ")"
		}
		fmt.Fprintf(table, row, words.Printable(s.ID), words.Printable(s.Stack), s.Time.Local().Format("2006-01-02 15:04:05 MST"),
			size, words.Printable(swarm))
	}
	return table.Flush()
}

type snapshotRestoreFlags struct {
	request snapshot.RestoreRequest
	config  deploy.Config
}

func newSnapshotRestoreCommand() *cobra.Command {
	var f snapshotRestoreFlags
	cmd := command.WithClient(&cobra.Command{
		Use: "restore [flags] [STACK...|ID...]", Short: "Return stacks and their data to snapshots: plan, apply, and wait",
		Long: `Return stacks to snapshots: their data, services, secrets and configs.

Name a STACK to get the newest snapshot that this swarm has made of it, or give an ID from
skep snapshot ls. On new machines, a name means the snapshot of the swarm that has one.

The command shows its plan, and asks if it has a terminal. The data that it replaces stays
on its node as an older copy.`,
		Example: "  skep snapshot restore --all --ssh-key backup.key --from sftp:backup@vault.example.com:skep",
	}, f.run)
	cmd.Flags().String("from", "", fromUsage)
	cmd.Flags().BoolVar(&f.request.All, "all", false, "restore all stacks that existed at the time of the newest snapshot")
	cmd.Flags().StringVar(&f.request.Swarm, "swarm", "", "take the snapshots of the swarm with this `ID`, as skep snapshot ls shows it")
	cmd.Flags().StringVar(&f.request.As, "as", "", "rehearse in an isolated stack with this `NAME`, and leave the original alone")
	cmd.Flags().StringVar(&f.request.Node, "node", "", "the hostname or ID of the `NODE` that gets all data")
	cmd.Flags().BoolVar(&f.request.DryRun, "dry-run", false, "only show the plan")
	cmd.Flags().DurationVar(&f.config.Timeout, "timeout", 10*time.Minute, "how long to wait for the services, without the transfer")
	command.AddYesFlag(cmd)
	return withCredentials(cmd)
}

func (f *snapshotRestoreFlags) run(cmd *cobra.Command, api *skepclient.Client, args []string) (err error) {
	switch {
	case f.request.All == (len(args) > 0):
		return command.Usagef("give either --all, or stacks or IDs that skep snapshot ls shows")
	case cmd.Flags().Changed("as") && (f.request.As == "" || len(args) != 1): // an unset variable must not restore the original
		return command.Usagef("--as needs a name, and one stack or ID")
	case cmd.Flags().Changed("swarm") && f.request.Swarm == "":
		return command.Usagef("--swarm needs the ID of a swarm")
	case f.config.Timeout <= 0:
		return command.Usagef("--timeout must be more than 0")
	}
	if f.request.From, err = readRepository(cmd, cmd.Flag("from").Value.String()); err != nil {
		return err
	}
	out := volumetext.NewProgress(cmd.OutOrStdout())
	defer out.ClearBar()
	dryRun := f.request
	dryRun.Snapshots = args
	dryRun.DryRun = true
	planned, err := api.PostSnapshots(cmd.Context(), snapshot.RestorePath, dryRun, out.ShowEvent)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(planned.Snapshots, func(s snapshot.Summary) bool { return !strings.HasPrefix(s.Swarm, f.request.Swarm) }) {
		return errors.New("--swarm needs skep 0.5.0 or later on the manager; give the IDs of the snapshots instead")
	}
	for _, line := range planned.Plan {
		fmt.Fprintln(cmd.OutOrStdout(), words.Printable(line))
	}
	if f.request.DryRun && len(planned.Failed) > 0 {
		return errors.New(words.Printable("a restore would fail for " + words.List(planned.Failed)))
	}
	if f.request.DryRun {
		return nil
	}
	if err := command.Confirm(cmd, fmt.Sprintf("This changes the swarm at %s.", api)); err != nil {
		return err
	}
	// Only IDs are sent: a name may stand for a newer snapshot by now.
	f.request.All = false
	targets := map[string]string{}
	for _, s := range planned.Snapshots {
		f.request.Snapshots = append(f.request.Snapshots, s.ID)
		targets[cmp.Or(f.request.As, s.Stack)] = s.ID
	}
	f.config.API = api
	f.config.Progress = cmd.OutOrStdout()
	isRestored := false
	err = deploy.Restore(cmd.Context(), f.config, targets, func(ctx context.Context) (failed []string, _ error) {
		result, err := api.PostSnapshots(ctx, snapshot.RestorePath, f.request, out.ShowEvent)
		isRestored = err == nil || len(result.Failed) > 0
		return result.Failed, err
	})
	if isRestored {
		f.printNextSteps(cmd.Context(), api, out)
	}
	return err
}

// printNextSteps says what is left for the user to do after a restore, whether or not its services have become ready.
func (f *snapshotRestoreFlags) printNextSteps(ctx context.Context, api *skepclient.Client, out *volumetext.Progress) {
	if as := f.request.As; as != "" {
		out.Printf("Look at the rehearsal with skep forward --stack %s SERVICE PORT, or skep run --stack %[1]s SERVICE COMMAND.", as)
		out.Printf("Remove it with docker stack rm %s. Its data stays, as skep volume ls shows: remove volumes with docker volume rm, "+
			"and directories on their node.", as)
		return
	}
	if f.request.From == nil {
		return
	}
	if now, err := api.Snapshots(ctx); err == nil && now.Schedule == "" { // after an error, skep doctor gives the same advice
		out.Printf("This swarm saves no snapshots yet. Run skep snapshot setup %s, with the same credentials.", f.request.From)
	}
}

const fromUsage = "read this `REPOSITORY` instead of the swarm's, with credentials as for setup"

// credentialPrefixes has the prefixes of the variables for each kind of storage. It is never changed.
var credentialPrefixes = map[string][]string{
	"s3": {"AWS_", "RESTIC_AWS_"}, "azure": {"AZURE_"}, "b2": {"B2_"}, "gs": {"GOOGLE_"},
	"swift": {"OS_", "ST_"}, "rclone": {"RCLONE_"}, "rest": {"RESTIC_REST_"},
}

// withCredentials adds the flags that readRepository reads.
func withCredentials(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().String("ssh-key", "", "`FILE` with a private key for the SFTP server, without a passphrase")
	cmd.Flags().String("password-file", "",
		"`FILE` with the repository's password (default: $RESTIC_PASSWORD_FILE, $RESTIC_PASSWORD, or a prompt)")
	return cmd
}

// readRepository returns the repository at an address with its credentials, or nil if the address is empty.
func readRepository(cmd *cobra.Command, address string) (_ *restic.Repository, err error) {
	kind, _, _ := strings.Cut(address, ":")
	keyFile := cmd.Flag("ssh-key").Value.String()
	passwordFile := cmd.Flag("password-file").Value.String()
	switch {
	case keyFile != "" && kind != "sftp":
		return nil, command.Usagef("--ssh-key needs a repository that begins with sftp:")
	case address == "" && (passwordFile != "" || cmd.Flags().Changed("from")):
		return nil, command.Usagef("the address of the repository is missing")
	case address == "":
		return nil, nil
	}
	r := &restic.Repository{Address: address, Password: os.Getenv("RESTIC_PASSWORD"), Env: map[string]string{}}
	for _, variable := range os.Environ() {
		name, value, _ := strings.Cut(variable, "=")
		hasPrefix := func(prefix string) bool { return strings.HasPrefix(name, prefix) }
		if restic.IsCredential(name) && slices.ContainsFunc(credentialPrefixes[kind], hasPrefix) {
			r.Env[name] = value
		}
	}
	if keyFile != "" {
		if r.SSHKey, err = readSSHKey(keyFile); err != nil {
			return nil, fmt.Errorf("--ssh-key: %w", err)
		}
	}
	if path := cmp.Or(passwordFile, os.Getenv("RESTIC_PASSWORD_FILE")); path != "" {
		r.Password, err = command.Secret("--password", "", path, "")
	} else if r.Password == "" {
		r.Password, err = askPassword(cmd)
	}
	if err != nil {
		return nil, err
	}
	return r, r.Validate()
}

// readSSHKey returns a private key with the line ends that ssh needs.
func readSSHKey(path string) (string, error) {
	key, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	_, err = ssh.ParseRawPrivateKey(key)
	if _, isLocked := errors.AsType[*ssh.PassphraseMissingError](err); isLocked {
		return "", fmt.Errorf("%s has a passphrase, which the managers cannot enter; make a key without one: ssh-keygen -N '' -f FILE", path)
	} else if err != nil {
		return "", fmt.Errorf("%s is a public key, or no key at all (%w); give the private one, whose name lacks .pub", path, err)
	}
	return strings.TrimSpace(strings.ReplaceAll(string(key), "\r", "")) + "\n", nil
}

// askPassword asks twice for a setup, since that may create the repository. Raw mode lets Ctrl-C end the question.
func askPassword(cmd *cobra.Command) (string, error) {
	in, _ := cmd.InOrStdin().(*os.File) // nil has an invalid descriptor
	state, err := term.MakeRaw(int(in.Fd()))
	if err != nil {
		return "", errors.New("the repository needs a password: use --password-file, RESTIC_PASSWORD_FILE or RESTIC_PASSWORD")
	}
	defer func() { _ = term.Restore(int(in.Fd()), state) }()
	terminal := term.NewTerminal(struct {
		io.Reader
		io.Writer
	}{in, cmd.ErrOrStderr()}, "")
	password, _ := terminal.ReadPassword("Password of the repository: ") // empty after an error, and then refused
	if password != "" && cmd.Name() == "setup" {
		if again, _ := terminal.ReadPassword("The same password again: "); again != password {
			return "", errors.New("the passwords differ; nothing was changed")
		}
	}
	return password, nil
}
