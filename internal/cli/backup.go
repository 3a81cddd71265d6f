package cli

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/lib/durable"
	"github.com/skep/skep/internal/swarm/node"
	"github.com/skep/skep/internal/swarm/node/backup"
)

// backupKeyEnv is the environment variable that holds the backup key, so that the key does not
// appear in the process list.
const backupKeyEnv = "SKEP_BACKUP_KEY"

func newBackupCommand() *cobra.Command {
	var stateDir, socket, keyFile string
	cmd := &cobra.Command{
		Use:   "backup [flags] FILE",
		Short: "Write an encrypted backup of the swarm's state to a file",
		Long: `Write an encrypted backup of the swarm's state to a file.

Run this command on a manager. The manager keeps running. The backup contains
everything committed before it started, including secrets. If FILE is -, the
backup is written to standard output.

If you don't provide a key, skep generates one and prints it once. For scheduled
backups, provide a key with --key-file or $SKEP_BACKUP_KEY.`,
		Example: `  skep backup swarm.backup
  skep backup --key-file /etc/skep/backup.key - | ssh vault 'cat > swarm.backup'`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if socket == "" {
				socket = filepath.Join(stateDir, controlSocket)
			}
			key, made, err := backupKey(keyFile, os.Getenv)
			if err != nil {
				return err
			}
			write := func(to io.Writer) error { return node.Backup(cmd.Context(), socket, to, key) }
			if args[0] == "-" {
				err = write(cmd.OutOrStdout())
			} else {
				err = writeAtomically(args[0], write)
			}
			if err != nil {
				return err
			}
			if err := node.RecordBackup(cmd.Context(), socket, time.Now()); err != nil {
				fmt.Fprintf(cmd.ErrOrStderr(), "Warning: the backup is complete, but skep doctor will not know of it: %v\n", err)
			}
			if !made {
				return nil
			}
			_, err = fmt.Fprintf(cmd.ErrOrStderr(), "The backup is encrypted with this key, which is shown only once. Store it separately from the\nbackup; without the key, the backup cannot be restored:\n\n    %s\n", key.Text())
			return err
		},
	}
	flags := cmd.Flags()
	flags.StringVarP(&stateDir, "state-dir", "d", defaultStateDir, "`DIRECTORY` with the manager's state")
	flags.StringVar(&socket, "control-socket", "", "`PATH` of the manager's control socket (default: control.sock in --state-dir)")
	flags.StringVar(&keyFile, "key-file", "", "`FILE` with the backup key (default: $"+backupKeyEnv+", otherwise a new key)")
	return cmd
}

// backupKey returns the key that the user has provided, or a new one; made reports the latter.
func backupKey(file string, getenv func(string) string) (key backup.Key, made bool, err error) {
	text, err := secret("--key", "", file, getenv(backupKeyEnv))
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
