package restic

import (
	"strings"
	"testing"
)

func TestValidate_namesTheCause(t *testing.T) {
	for address, want := range map[string]string{
		"backups": "absolute path", "local:backups": "absolute path", "s3:host/bucket": "AWS_ACCESS_KEY_ID",
		"sftp:host": "neither", "sftp:-oProxyCommand=x:path": "neither", "sftp://a%20b@host/path": "neither",
	} {
		if err := (Repository{Address: address, Password: "p"}).Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", address, err, want)
		}
	}
	if (Repository{Address: "/r", Password: "p", Env: map[string]string{"LD_PRELOAD": "x"}}).Validate() == nil {
		t.Error("any variable is passed to restic")
	}
	for want, files := range map[string]map[string][]byte{
		"names no file":  {"../key": nil},
		"no certificate": {CACert: []byte("a key")},
		"more than":      {ClientCert: make([]byte, MaxFileBytes+1)},
	} {
		if err := (Repository{Address: "/r", Password: "p", Files: files}).Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestString_hasNoPassword(t *testing.T) {
	if got := (Repository{Address: "rest:https://me:s3c@ret@host:8000/r"}).String(); got != "rest:https://me:***@host:8000/r" {
		t.Error(got)
	}
}

func FuzzSSHCommand_takesOnlyADestinationAndAPortFromTheAddress(f *testing.F) {
	for _, rest := range []string{"me@host:/srv/r", "//me@host:23/r", "//[::1]:22//r", "-F:r", "a b:r", `a",b:r`} {
		f.Add(rest)
	}
	plain, _ := Repository{Address: "sftp:host:r"}.sshCommand()
	f.Fuzz(func(t *testing.T, rest string) {
		command, err := Repository{Address: "sftp:" + rest}.sshCommand()
		if err != nil {
			return
		}
		args := strings.Fields(command)
		want := len(strings.Fields(plain)) + 2*strings.Count(command, " -p ")
		if len(args) != want || args[len(args)-3][0] == '-' || strings.ContainsAny(command, `"',\`) {
			t.Errorf("%q gives %s", rest, command)
		}
	})
}

func TestSharingOptions_shareOnlyAConnectionWithTheSameCredentials(t *testing.T) {
	r := Repository{Address: "sftp:host:r", SSHKey: "old"}
	if got := r.sharingOptions(); got != "" {
		t.Errorf("a run that must learn the server's key has %q", got)
	}
	r.KnownHosts = "host key"
	old := r.sharingOptions()
	r.SSHKey = "new"
	if old == "" || r.sharingOptions() == old {
		t.Errorf("got %q and %q", old, r.sharingOptions())
	}
}
