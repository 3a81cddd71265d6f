package repaircmd

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/lib/durable"
	"github.com/skep/skep/internal/swarm/node"
	"github.com/skep/skep/internal/swarm/node/backup"
)

// backupKeyEnv is the environment variable that holds the backup key, so that the key does not
// appear in the process list.
const backupKeyEnv = "SKEP_BACKUP_KEY"

// noVolumes is in the help and the output of skep backup and skep restore, whose names promise more than they do.
const noVolumes = "A backup has no volumes or images, only the swarm's state."

// backupFlags are the flags of skep backup.
type backupFlags struct {
	stateDir, socket, keyFile string
	keep                      int
	createKey                 bool
}

func newBackupCommand() *cobra.Command {
	var f backupFlags
	cmd := &cobra.Command{
		Use:   "backup [flags] {FILE | --keep N DIRECTORY | --create-key FILE}",
		Short: "Write an encrypted backup of the swarm's state, without volumes",
		Long: `Write an encrypted backup of the swarm's state to a file.

` + noVolumes + `
To save stacks with their data, use skep snapshot create.

Run this command on a manager. The manager keeps running. The backup contains
the services, networks, secrets and users that exist when it starts. If FILE is -,
the backup is written to standard output.

If you don't provide a key, skep generates one and prints it once.

With --keep, skep writes a new file in DIRECTORY, reads it again, and then removes
the oldest backups of this swarm that have the same key. It needs a key, such as one
of --create-key, and does nothing on a worker. skep-backup.timer runs this form.`,
		Example: `  skep backup swarm.backup
  skep backup --create-key /etc/skep/backup.key
  skep backup --key-file /etc/skep/backup.key --keep 14 /var/backups/skep
  skep backup --key-file /etc/skep/backup.key - | ssh vault 'cat > swarm.backup'`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case f.createKey:
				return createBackupKey(cmd, args[0])
			case cmd.Flags().Changed("keep"):
				return f.writeToArchive(cmd, args[0])
			}
			return f.writeFile(cmd, args[0])
		},
	}
	flags := cmd.Flags()
	flags.StringVarP(&f.stateDir, "state-dir", "d", command.DefaultStateDir, "`DIRECTORY` with the manager's state")
	flags.StringVar(&f.socket, "control-socket", "",
		"`PATH` of the manager's control socket (default: control.sock in --state-dir)")
	flags.StringVar(&f.keyFile, "key-file", "",
		"`FILE` with the backup key (default: $"+backupKeyEnv+", otherwise a new key)")
	flags.IntVar(&f.keep, "keep", 0, "write the backup into a directory, and keep the last `N` there")
	flags.BoolVar(&f.createKey, "create-key", false, "write a new key to FILE instead of a backup")
	for _, ofBackup := range []string{"keep", "key-file", "state-dir", "control-socket"} {
		cmd.MarkFlagsMutuallyExclusive("create-key", ofBackup)
	}
	return cmd
}

func (f *backupFlags) controlSocket() string {
	return cmp.Or(f.socket, filepath.Join(f.stateDir, command.ControlSocket))
}

// writeFile writes one backup to path, or to standard output.
func (f *backupFlags) writeFile(cmd *cobra.Command, path string) error {
	key, made, err := backupKey(f.keyFile, os.Getenv)
	if err != nil {
		return err
	}
	if err := f.explainScope(cmd, path); err != nil {
		return err
	}
	write := func(to io.Writer) error { return node.Backup(cmd.Context(), f.controlSocket(), to, key) }
	if path == "-" {
		err = write(cmd.OutOrStdout())
	} else {
		err = writeAtomically(path, write)
	}
	if err == nil && made {
		_, err = fmt.Fprintf(cmd.ErrOrStderr(), "The backup is encrypted with this key, which is shown only once. "+
			"Store it separately from the\nbackup; without the key, the backup cannot be restored:\n\n    %s\n", key.Text())
	}
	if err == nil {
		f.record(cmd)
	}
	return err
}

// explainScope says that the backup at path will have no volumes. The name of a stack stays a valid path, because
// scripts may use it. If that path exists, it may be the stack's project, so the error does not advise its removal.
func (f *backupFlags) explainScope(cmd *cobra.Command, path string) error {
	isStack, _ := node.HasStack(cmd.Context(), f.controlSocket(), path) // the backup reports a manager that fails
	if !isStack {
		noteNoVolumes(cmd)
		return nil
	}
	advice := "To save the stack with its data, run skep snapshot create " + path
	if _, err := os.Lstat(path); err == nil {
		return fmt.Errorf("%s already exists, and skep backup takes a new file, not a stack. %s", path, advice)
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "Warning: this writes a file named %s, and does NOT save the data of the stack %s.\n%s\n%s\n",
		path, path, noVolumes, advice)
	return nil
}

// noteNoVolumes writes to standard error, because standard output may have the backup or its path.
func noteNoVolumes(cmd *cobra.Command) {
	fmt.Fprintln(cmd.ErrOrStderr(), noVolumes, "To save data, use skep snapshot create.")
}

// writeToArchive adds a backup to dir and removes old ones. It never prints a key: its output goes to the journal.
func (f *backupFlags) writeToArchive(cmd *cobra.Command, dir string) error {
	switch {
	case f.keep < 1:
		return command.Usagef("--keep must be at least 1")
	case dir == "-":
		return command.Usagef("--keep needs a directory, not standard output")
	case f.socket == "" && node.IsWorker(f.stateDir):
		_, err := fmt.Fprintln(cmd.OutOrStdout(), "This node is a worker: there is nothing to back up.")
		return err
	}
	key, made, err := backupKey(f.keyFile, os.Getenv)
	switch {
	case made:
		return command.Usagef("--keep needs a key: create one with skep backup --create-key FILE, " +
			"and pass it with --key-file")
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w: copy it from another manager, or run skep backup --create-key %s", err, f.keyFile)
	case err != nil:
		return err
	}
	swarmID, err := node.SwarmID(cmd.Context(), f.controlSocket())
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	archive := backup.Archive{Dir: dir, SwarmID: swarmID, Key: key}
	path := archive.Path(time.Now())
	if _, err := os.Lstat(path); err == nil { // names have whole seconds
		time.Sleep(time.Second)
		path = archive.Path(time.Now())
	}
	write := func(to io.Writer) error { return node.Backup(cmd.Context(), f.controlSocket(), to, key) }
	if err := writeAtomically(path, write); err != nil {
		return err
	}
	skipped, err := archive.Prune(path, f.keep)
	for _, old := range skipped {
		fmt.Fprintf(cmd.ErrOrStderr(),
			"Warning: %s is damaged, has another key or a date in the future. It is kept, but not counted.\n", old)
	}
	if err != nil {
		return err
	}
	f.record(cmd)
	noteNoVolumes(cmd)
	_, err = fmt.Fprintln(cmd.OutOrStdout(), path)
	return err
}

// record tells the swarm of a complete backup. The backup is good even if that fails.
func (f *backupFlags) record(cmd *cobra.Command) {
	if err := node.RecordBackup(cmd.Context(), f.controlSocket(), time.Now()); err != nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "Warning: the backup is complete, but skep doctor will not know of it: %v\n", err)
	}
}

// createBackupKey writes a new key to a file that does not exist yet.
func createBackupKey(cmd *cobra.Command, path string) error {
	write := func(to io.Writer) error {
		_, err := fmt.Fprintln(to, backup.NewKey().Text())
		return err
	}
	if path == "-" {
		return write(cmd.OutOrStdout())
	}
	if _, err := os.Lstat(path); err == nil {
		return fmt.Errorf("%s already exists, and backups may need the key in it: use it, or choose another name", path)
	}
	if err := durable.Write(path, 0o600, write); err != nil {
		return err
	}
	_, err := fmt.Fprintf(cmd.OutOrStdout(),
		"The key is in %s. Keep a copy away from this machine: without it, no backup can be restored.\n", path)
	return err
}

// backupKey returns the key that the user has provided, or a new one; made reports the latter.
func backupKey(file string, getenv func(string) string) (key backup.Key, made bool, err error) {
	text, err := command.Secret("--key", "", file, getenv(backupKeyEnv))
	if err != nil {
		return key, false, err
	}
	if text == "" {
		return backup.NewKey(), true, nil
	}
	key, err = backup.ParseKey(text)
	return key, false, err
}

// writeAtomically writes a file atomically: on an error, no file is left behind.
func writeAtomically(path string, write func(io.Writer) error) error {
	if _, err := os.Lstat(path); err == nil {
		return fmt.Errorf("%s already exists: remove it, or choose another name", path)
	}
	return durable.Write(path, 0o600, write)
}
