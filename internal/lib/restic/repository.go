// Package restic runs the program restic, from its release 0.14 on. It stores each stream as a snapshot with one file.
package restic

import (
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strings"
)

// Repository has all that is needed to open a repository. It is stored as JSON.
type Repository struct {
	// Address is the value of restic's flag --repo.
	Address  string
	Password string
	// Env has the credentials of the storage, by the names for which IsCredential is true.
	Env map[string]string `json:",omitempty"`
	// Files has the content of the files that variables would name, by the names in FileVariables.
	Files map[string][]byte `json:",omitempty"`
	// SSHKey is a private key without a passphrase. Without it, ssh uses the keys of the account.
	SSHKey string `json:",omitempty"`
	// KnownHosts has the key of an SFTP server. While it is empty, any key is accepted.
	KnownHosts string `json:",omitempty"`
}

var (
	credentialName = regexp.MustCompile(`^(AWS|AZURE|B2|GOOGLE|OS|ST|RCLONE|RESTIC_AWS|RESTIC_REST)_[A-Z0-9_]+$`)
	loginInURL     = regexp.MustCompile(`(://[^:/@\s]*):\S*@`)
	sshDestination = regexp.MustCompile(`^[\w:][\w.@:-]*$`)
)

// IsCredential reports whether restic reads an environment variable to reach some kind of storage.
func IsCredential(name string) bool { return credentialName.MatchString(name) }

// The variables with certificates. restic before 0.16 takes these files only as flags.
const (
	CACert     = "RESTIC_CACERT"
	ClientCert = "RESTIC_TLS_CLIENT_CERT"
)

// MaxFileBytes limits the Files of a repository together. That is enough for a system's whole list of authorities.
const MaxFileBytes = 300 << 10

// FileVariables returns restic's variables that name a file.
func FileVariables() []string {
	return []string{
		CACert, ClientCert, "AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE", "AZURE_CLIENT_CERTIFICATE_PATH", "GOOGLE_APPLICATION_CREDENTIALS",
	}
}

// IsInstalled reports whether this machine has restic.
func IsInstalled() bool {
	_, err := exec.LookPath("restic")
	return err == nil
}

// String returns the address without a password.
func (r Repository) String() string { return withoutLogins(r.Address) }

func withoutLogins(text string) string { return loginInURL.ReplaceAllString(text, "$1:***@") }

// IsLocal reports whether the repository is a directory of the machine that runs restic.
func (r Repository) IsLocal() bool {
	return strings.HasPrefix(strings.TrimPrefix(r.Address, "local:"), "/")
}

// Validate returns an error for a repository that other machines could not open with the same values.
func (r Repository) Validate() error {
	kind, _, hasKind := strings.Cut(r.Address, ":")
	switch {
	case !r.IsLocal() && (!hasKind || kind == "local"):
		return fmt.Errorf("%.80q is no repository: use sftp:USER@HOST:PATH, s3:URL, another address that restic "+
			"knows, or an absolute path", r)
	case r.Password == "":
		return errors.New("the repository needs a password")
	case kind == "s3" && !r.hasLoginForS3():
		return errors.New("set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY for this command")
	}
	for name := range r.Env {
		if !IsCredential(name) {
			return fmt.Errorf("the variable %.80q is no credential of a repository", name)
		}
	}
	if err := r.validateFiles(); err != nil {
		return err
	}
	_, err := r.sshCommand()
	return err
}

func (r Repository) hasLoginForS3() bool {
	return r.Env["AWS_ACCESS_KEY_ID"] != "" && r.Env["AWS_SECRET_ACCESS_KEY"] != "" || len(r.Files["AWS_SHARED_CREDENTIALS_FILE"]) > 0
}

func (r Repository) validateFiles() error {
	size := 0
	for name, content := range r.Files {
		if !slices.Contains(FileVariables(), name) {
			return fmt.Errorf("the variable %.80q names no file of a repository", name)
		}
		size += len(content)
	}
	if size > MaxFileBytes {
		return fmt.Errorf("the files that the variables of the repository name have more than %d KiB", MaxFileBytes>>10)
	}
	if pem, isSet := r.Files[CACert]; isSet && !x509.NewCertPool().AppendCertsFromPEM(pem) {
		return errors.New("the file in " + CACert + " has no certificate in PEM format")
	}
	return nil
}

// The files of ssh, in its working directory.
const (
	keyFile        = "key"
	knownHostsFile = "known_hosts"
	// sshErrorsFile gets the errors of ssh. Restic would pass them on, but on a busy machine it can exit before that.
	sshErrorsFile = "ssh_errors"
)

// sshCommand returns the command that connects to an SFTP server, or "" for another kind of repository.
func (r Repository) sshCommand() (string, error) {
	rest, isSFTP := strings.CutPrefix(r.Address, "sftp:")
	if !isSFTP {
		return "", nil
	}
	command := "ssh -oBatchMode=yes -oLogLevel=ERROR -oConnectTimeout=20 -oServerAliveInterval=20 -oUserKnownHostsFile=" + knownHostsFile
	command += " -E " + sshErrorsFile
	destination, _, hasPath := strings.Cut(rest, ":")
	if u, err := url.Parse(r.Address); err == nil && u.Host != "" {
		destination = strings.TrimPrefix(u.User.Username()+"@", "@") + u.Hostname()
		hasPath = u.Path != ""
		if u.Port() != "" {
			command += " -p " + u.Port()
		}
	}
	if !hasPath || !sshDestination.MatchString(destination) {
		return "", fmt.Errorf("%.80q is neither sftp:USER@HOST:PATH nor sftp://USER@HOST:PORT/PATH", r)
	}
	if r.SSHKey != "" {
		command += " -oIdentitiesOnly=yes -i " + keyFile
	}
	checking := "yes"
	if r.KnownHosts == "" {
		checking = "accept-new"
	}
	return command + r.sharingOptions() + " -oStrictHostKeyChecking=" + checking + " " + destination + " -s sftp", nil
}

// sharingOptions let all runs of restic use one connection, which ssh closes after 30 seconds without any. A server with
// `ufw limit ssh` refuses the sixth connection within that time.
//
// The socket is in Client.RunDir, and its name changes with the credentials. A run that must learn the server's key needs
// a connection of its own. The ssh of Windows cannot share connections.
func (r Repository) sharingOptions() string {
	if r.KnownHosts == "" || runtime.GOOS == "windows" {
		return ""
	}
	name := sha256.Sum256(fmt.Appendf(nil, "%q", []string{r.Address, r.SSHKey, r.KnownHosts}))
	return fmt.Sprintf(" -oControlMaster=auto -oControlPersist=30 -oControlPath=../ssh-%x", name[:12])
}
