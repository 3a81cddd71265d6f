package repaircmd

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/crypto/ssh"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/lib/restic"
)

const (
	fromUsage  = "read this `REPOSITORY` instead of the swarm's, with credentials as for setup"
	swarmUsage = "take the snapshots of the swarm with this `ID`, as skep snapshot ls shows it"
)

// credentialPrefixes has the prefixes of the variables for each kind of storage. It is never changed.
var credentialPrefixes = map[string][]string{
	"s3": {"AWS_", "RESTIC_AWS_"}, "azure": {"AZURE_"}, "b2": {"B2_"}, "gs": {"GOOGLE_"},
	"swift": {"OS_", "ST_"}, "rclone": {"RCLONE_"}, "rest": {"RESTIC_REST_"},
}

// maxRepositoryFile is one more byte than the files of a repository may have.
const maxRepositoryFile = restic.MaxFileBytes + 1

// readFiles puts the files that the variables of a repository name into it, so that each manager has them.
func readFiles(r *restic.Repository) error {
	r.Files = map[string][]byte{}
	speaksHTTP := !r.IsLocal() && !strings.HasPrefix(r.Address, "sftp:")
	for _, name := range restic.FileVariables() {
		paths := []string{r.Env[name]}
		if speaksHTTP && (name == restic.CACert || name == restic.ClientCert) {
			paths = strings.Split(os.Getenv(name), ",")
		}
		for _, path := range slices.DeleteFunc(paths, func(path string) bool { return path == "" }) {
			content, err := readLimited(path)
			if errors.Is(err, fs.ErrNotExist) && r.Env[name] != "" { // the managers may have a file there
				continue
			}
			if err != nil {
				return fmt.Errorf("$%s: %w", name, err)
			}
			if len(r.Files[name]) > 0 {
				r.Files[name] = append(r.Files[name], '\n')
			}
			r.Files[name] = append(r.Files[name], content...)
			delete(r.Env, name)
		}
	}
	return nil
}

func readLimited(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, maxRepositoryFile))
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
	case address == "" && passwordFile != "":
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
	if err := readFiles(r); err != nil {
		return nil, err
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

// askPassword asks twice for a setup, since that may create the repository.
func askPassword(cmd *cobra.Command) (string, error) {
	password, err := command.AskPassword(cmd, "Password of the repository: ") // empty after another error, and then refused
	if errors.Is(err, command.ErrNoTerminal) {
		return "", errors.New("the repository needs a password: use --password-file, RESTIC_PASSWORD_FILE or RESTIC_PASSWORD")
	}
	if password != "" && cmd.Name() == "setup" {
		if again, _ := command.AskPassword(cmd, "The same password again: "); again != password {
			return "", errors.New("the passwords differ; nothing was changed")
		}
	}
	return password, nil
}
