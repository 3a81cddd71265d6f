//go:build linux

package snapshots_test

import (
	"cmp"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
)

const (
	password = "s3cret-of-the-repository"
	s3Secret = "s3cret-of-the-bucket"
)

// storage is a repository's server, and the restic that uses it. Its directory outlives the labs that serve it.
type storage struct {
	restic string
	// serve starts the server on the hub, and sets variables for scripts: REPO is the address, LOGIN has the flags
	// that skep needs for it, and UNREACHABLE has a closed port. RESTIC_REPOSITORY is for restic itself.
	serve func(*swarm)
	// fingerprint is a script whose output changes with the repository.
	fingerprint string
}

func debianRestic(t *testing.T) string { return labtest.Program(t, "/usr/bin/restic") }

// conda returns a program that `scripts/setup.sh conda` installs.
func conda(t *testing.T, name string) string {
	return labtest.Program(t, filepath.Join(cmp.Or(os.Getenv("SKEP_CONDA"), "/var/cache/skep/conda"), "bin", name))
}

const sshdConfig = `HostKey %[1]s/host-key
AuthorizedKeysFile %[1]s/key.pub
AuthenticationMethods publickey
KexAlgorithms curve25519-sha256
StrictModes no
LogLevel ERROR
Subsystem sftp internal-sftp
ForceCommand internal-sftp
`

// sftp returns a storage whose server has a small /run of its own.
func sftp(t *testing.T, restic string) storage {
	sshd := labtest.Program(t, "/usr/sbin/sshd")
	dir := t.TempDir()
	serve := func(s *swarm) {
		s.Run("ssh-keygen -q -t ed25519 -N '' -f key && ssh-keygen -q -t ed25519 -N '' -f host-key")
		s.Must(os.WriteFile(s.Dir+"/sshd_config", fmt.Appendf(nil, sshdConfig, s.Dir), 0o600))
		s.server = s.Process(lab.Hub, "unshare", "--mount", "sh", "-c",
			"mount -t tmpfs -o size=64m small /run && mkdir -m 755 /run/sshd && exec "+sshd+" -D -e -f "+s.Dir+"/sshd_config")
		s.awaitPort(22)
		s.ScriptEnv = append(s.ScriptEnv, "REPO=sftp:root@"+s.hub+":"+dir, "LOGIN=--ssh-key key", "RESTIC_REPOSITORY="+dir,
			"UNREACHABLE=sftp://root@"+s.hub+":23/"+dir)
	}
	// The times of the directories also show a lock that was removed again.
	return storage{restic: restic, serve: serve, fingerprint: "find " + dir + ` -printf '%p %T@\n' | sort | cksum`}
}

const s3Config = `{"identities": [{"name": "skep", "actions": ["Admin", "Read", "Write", "List"],
	"credentials": [{"accessKey": "skep", "secretKey": "` + s3Secret + `"}]}]}`

func s3(t *testing.T, restic string) storage {
	weed := conda(t, "weed")
	dir := t.TempDir()
	serve := func(s *swarm) {
		s.Must(os.WriteFile(dir+"/s3.json", []byte(s3Config), 0o600))
		// Its parts talk through sockets with fixed names in /tmp, so two servers with one /tmp would mix their data.
		isolated := "exec 3<" + weed + " && mount --bind " + dir + ` /tmp && cd /tmp && exec /proc/self/fd/3 "$@"`
		// The server stores its own address, so that is the same in each lab.
		s.server = s.Process(lab.Hub, "unshare", "--mount", "sh", "-c", isolated, "weed", "-logtostderr", "server", "-dir=.", "-ip=127.0.0.1",
			"-master.telemetry=false", "-master.volumeSizeLimitMB=100", "-volume.max=30", "-volume.preStopSeconds=0",
			"-s3", "-s3.config=s3.json", "-s3.ip.bind="+s.hub, "-s3.port.iceberg=0")
		s.awaitPort(8333)
		address := "s3:http://" + s.hub + ":8333/backups"
		s.ScriptEnv = append(s.ScriptEnv, "REPO="+address, "LOGIN=", "RESTIC_REPOSITORY="+address,
			"UNREACHABLE=s3:http://"+s.hub+":23/backups", "AWS_ACCESS_KEY_ID=skep", "AWS_SECRET_ACCESS_KEY="+s3Secret)
	}
	return storage{restic: restic, serve: serve, fingerprint: "for kind in snapshots packs locks; do $RESTIC list $kind; done | sort"}
}

func (s *swarm) awaitPort(port uint16) {
	s.Eventually(func() error {
		conn, err := s.Lab.Dial(s.T.Context(), netip.AddrPortFrom(netip.MustParseAddr(s.hub), port))
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

// appendOnly returns the server of the manual's recipe, which refuses to delete or replace files. It has its own certificate.
func appendOnly(t *testing.T, restic string) storage {
	rclone := labtest.Program(t, "rclone")
	dir := t.TempDir()
	serve := func(s *swarm) {
		s.Run("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=vault -addext subjectAltName=IP:" + s.hub +
			" -keyout vault.key -out vault.crt")
		s.server = s.Process(lab.Hub, rclone, "serve", "restic", "--append-only", "--addr", s.hub+":8000", "--config", "/dev/null",
			"--cert", s.Dir+"/vault.crt", "--key", s.Dir+"/vault.key", "--user", "skep", "--pass", s3Secret, "--cache-objects=false", dir)
		s.awaitPort(8000)
		s.ScriptEnv = append(s.ScriptEnv, "REPO=rest:https://skep:"+s3Secret+"@"+s.hub+":8000/", "LOGIN=", "RESTIC_REPOSITORY="+dir,
			"PATH="+s.Dir+"/bin:"+os.Getenv("PATH"), "XDG_CACHE_HOME="+s.Dir+"/cache")
	}
	return storage{restic: restic, serve: serve}
}
