package stack

import (
	"archive/tar"
	"io/fs"
	"os"
	"runtime"
	"strconv"
)

// othersRead is the permission that a private file lacks.
const othersRead = 0o004

// chooseAccess decides whether the copy of a mounted file is a secret, and its owner and mode in the container.
//
// The owner and mode of a file may be the user's choice, or only the account and umask of a checkout. The Compose file
// shows the latter, so only a difference from it counts as a choice. Without a choice, a deployed copy stays as it is,
// and a deploy from another checkout restarts nothing.
func (w *workload) chooseAccess(f *mountedFile, info fs.FileInfo) {
	checkout := w.checkout()
	own := accessOf(info, f.Name)
	isClosed := own.Mode&othersRead == 0
	isTracked := w.target.Tracked[f.key]
	f.isPrivate = isClosed && checkout.Mode&othersRead != 0
	lacksMode := isTracked || w.project.IsPasted || runtime.GOOS == "windows"
	kind, deployed := w.deployedCopy(f.Name)
	switch {
	case kind == Config: // to make it a secret would restart an unchanged service
	case f.isPrivate:
		f.kind = Secret
		f.fileAccess = own
		wasPrivate := kind == Secret && deployed.Mode&othersRead == 0
		if wasPrivate && own.UID == checkout.UID && own.GID == checkout.GID {
			f.UID = deployed.UID
			f.GID = deployed.GID
		}
	case kind == Secret && (isClosed || lacksMode):
		f.kind = Secret
		f.fileAccess = deployed
	case kind == Secret, isClosed && !isTracked: // it may be a key, or a page that any user of the container must read
		f.kind = Secret
	}
}

// deployedCopy returns the secret or config that the deployed service has at a path. Its kind is "" if there is none.
func (w *workload) deployedCopy(target string) (Kind, fileAccess) {
	for _, r := range w.deployed().Secrets {
		if r.File != nil && r.File.Name == target {
			return Secret, *r.File
		}
	}
	for _, r := range w.deployed().Configs {
		if r.File != nil && r.File.Name == target {
			return Config, fileAccess(*r.File)
		}
	}
	return "", fileAccess{}
}

// checkout returns the owner and mode of the Compose file. Without such a file, all owners and modes count as chosen.
func (t *translator) checkout() fileAccess {
	for _, name := range t.project.ComposeFiles {
		if info, err := os.Stat(name); err == nil && info.Mode().IsRegular() {
			return accessOf(info, name)
		}
	}
	return fileAccess{Mode: othersRead}
}

func accessOf(info fs.FileInfo, name string) fileAccess {
	h, _ := tar.FileInfoHeader(info, "") // it finds the owner on each system, and does not fail for a regular file
	return fileAccess{Name: name, UID: strconv.Itoa(h.Uid), GID: strconv.Itoa(h.Gid), Mode: info.Mode().Perm()}
}
