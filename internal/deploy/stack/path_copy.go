package stack

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"runtime"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/deploy/projectpath"
)

// The limits of a directory that becomes configs.
const (
	maxFiles         = 100
	maxDirectorySize = 4 << 20 // bytes
)

// A swarm refuses a config without data. So an empty file becomes a template without output, which Docker Engines
// and all releases of skep expand.
const (
	emptyTemplate  = `{{""}}`
	templateDriver = "golang"
)

// mountedFile is a file below the source of a bind mount.
type mountedFile struct {
	fileAccess
	key  projectpath.Key
	kind Kind
	data []byte
	// isPrivate is set if the user has made the file unreadable for others.
	isPrivate bool
}

// fileAccess is the path, owner and mode of a file in a container.
type fileAccess = swarm.SecretReferenceFileTarget

// isDataFile reports whether a file that is mounted writable looks like data, such as a database or a store of keys.
// Many Compose files mount their configuration without :ro.
func (m *pathMount) isDataFile() bool {
	if m.wasCopy() || !m.service.hasPlaces() {
		return m.info.Size() == 0
	}
	files, err := m.read()
	isPrivate := err == nil && files[0].kind == Secret && m.info.Mode().Perm()&0o044 == 0
	return err != nil || isPrivate || m.info.Size() == 0 || bytes.ContainsRune(files[0].data, 0)
}

// wasCopy reports whether the deployed service has copies in place of the mount.
func (m *pathMount) wasCopy() bool {
	kind, _ := m.service.deployedCopy(m.Target)
	// A private file without :ro is data, also if the service has had it as a secret.
	isFile := kind == Config || kind == Secret && m.ReadOnly
	isDirectory := func(o mount.Mount) bool { return o.Target == m.Target && o.Type == mount.TypeTmpfs && o.ReadOnly }
	return isFile || slices.ContainsFunc(m.service.deployed().Mounts, isDirectory)
}

// tryCopy reads the source of a mount if it is to become configs, which tie a task to no node. That is so for small
// files that the project only supplies. isPlaced is set if the path has a place that must not change.
func (t *translator) tryCopy(m *pathMount, isPlaced bool) bool {
	w := m.service
	isShared := w.hasPlaces() && t.touchesData(m.key)
	around, _ := t.before.Find(m.key) // a volume that is filled already may lack a file
	needsFolder := (m.ReadOnly && !isShared) || !w.hasPlaces()
	var err error
	switch {
	case isPlaced && !m.wasCopy():
		return false
	case m.info == nil && (m.wasCopy() || t.project.IsPasted && needsFolder):
		w.refuse(m.key.String()+" does not exist here; deploy from a folder that has it", "volumes")
		return true
	case m.info == nil:
		err = errors.New("it does not exist here")
	case !m.ReadOnly && (!m.isFile() || m.isDataFile()):
		err = errors.New("the task may write to it: add :ro to copy it, or use a named volume for data")
	case isShared && !m.wasCopy() && (!m.isFile() || slices.Contains(t.written, m.key) || !around.IsVolume()):
		return false
	case projectpath.Home.Contains(m.key) && !w.hasPlaces():
		return false
	default:
		m.copies, err = m.read()
	}
	switch {
	case err != nil && !w.hasPlaces():
		t.warn("service %s: each node has its own %s. It is not copied, because %v", w.Name, m.key, err)
	case err != nil:
	case len(m.copies) == 0 && w.hasPlaces() && t.target.Here.Dir != "" && !m.wasCopy():
		return false // a program of the node is meant to fill it
	case isShared && m.isFile():
		t.warn("service %s gets a read-only copy of %s, and does not see what others write there; "+
			"to share the file, mount its directory", w.Name, m.key)
	case isShared:
		t.warn("service %s keeps its copy of %s, and does not see what others write there; "+
			"to share it, first run docker service rm %s", w.Name, m.key, w.scoped(w.Name))
	case !m.ReadOnly:
		t.warn("service %s gets a read-only copy of %s; add :ro, or, to write to it, put it into a directory and mount that", w.Name, m.key)
	}
	return err == nil
}

// read returns the file, or all files of the directory, if they fit into configs.
func (m *pathMount) read() (files []mountedFile, err error) {
	size := 0
	err = fs.WalkDir(m.files, m.name, func(file string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		info, err := fs.Stat(m.files, file)
		switch {
		case err != nil:
			return err
		case !info.Mode().IsRegular():
			return fmt.Errorf("%s is no regular file", entry.Name())
		}
		if size += int(info.Size()); len(files) == maxFiles || size > maxDirectorySize {
			return fmt.Errorf("it has more than %d files or %d MiB: put them into the image", maxFiles, maxDirectorySize>>20)
		}
		name, _ := projectpath.Key(file).In(projectpath.Key(m.name))
		f := mountedFile{key: m.key.Join(name), kind: Config}
		f.fileAccess = fileAccess{Name: path.Join(m.Target, name), UID: "0", GID: "0", Mode: 0o444}
		// Windows has no executable bit. As with docker build, all files from there are executable.
		if info.Mode()&0o100 != 0 || runtime.GOOS == "windows" {
			f.Mode = 0o555
		}
		m.service.chooseAccess(&f, info)
		if info.Size() >= int64(f.kind.limit()) {
			return fmt.Errorf("%s has %d KiB or more", entry.Name(), f.kind.limit()>>10)
		}
		f.data, err = fs.ReadFile(m.files, file)
		files = append(files, f)
		return err
	})
	return files, err
}

// addCopies gives the container the files of a mount as configs and secrets.
func (w *workload) addCopies(m *pathMount) {
	if !m.isFile() {
		// Like the bind mount, this hides the image's files in that directory.
		options := &mount.TmpfsOptions{Mode: 0o755}
		w.addMount(mount.Mount{Type: mount.TypeTmpfs, Target: m.Target, ReadOnly: true, TmpfsOptions: options})
	}
	c := w.spec.TaskTemplate.ContainerSpec
	for _, f := range m.copies {
		isListed := slices.ContainsFunc(w.Secrets, func(s types.ServiceSecretConfig) bool { return s.Target == f.Name })
		if isListed || w.hidesTarget(m.Target, f.Name) {
			continue
		}
		name := w.mountedName(f.Name)
		content := Content{Kind: f.kind, Name: name, Data: f.data, Labels: w.labels(nil)}
		if len(f.data) == 0 {
			content.Data, content.Templating = []byte(emptyTemplate), templateDriver
		}
		w.contents[string(f.kind)+" "+name] = content
		if f.kind == Secret {
			c.Secrets = append(c.Secrets, &swarm.SecretReference{SecretName: name, File: &f.fileAccess})
		} else {
			c.Configs = append(c.Configs, &swarm.ConfigReference{ConfigName: name, File: new(swarm.ConfigReferenceFileTarget(f.fileAccess))})
		}
		w.explainCopy(m, f)
	}
}

// explainCopy says where the copy of a file may not act like the mount.
func (w *workload) explainCopy(m *pathMount, f mountedFile) {
	asSecret := "list " + f.key.String() + " in the service's secrets, with the target " + f.Name
	if f.isPrivate && f.kind == Config {
		w.warn("service %s: %s is private, but was deployed as a config, which clients can read; %s", w.Name, f.key, asSecret)
	} else if f.Mode&othersRead == 0 {
		w.note("service %s gets a secret with owner %s:%s and mode %o; to set others, %s", w.Name, f.UID, f.GID, f.Mode, asSecret)
	}
	switch {
	case w.target.Here.Dir == "" || w.target.Tracked[f.key]:
	case slices.Contains([]string{".crt", ".cer", ".pem", ".key"}, path.Ext(f.Name)):
		w.warn("service %s gets a copy of %s, which only a deploy renews. If this machine renews it, mount %s instead; else %s",
			w.Name, m.key, m.Source, asSecret)
	default:
		w.note("service %s gets a copy of %s, and sees changes only after a deploy", w.Name, m.key)
	}
}

// mountedName returns the name of the config with a mounted file. It leaves room for a version in 64 characters.
func (w *workload) mountedName(target string) string {
	readable := regexp.MustCompile(`[^a-zA-Z0-9_.-]`).ReplaceAllString(w.spec.Name+"-"+path.Base(target), "_")
	sum := sha256.Sum256([]byte(w.spec.Name + target))
	return fmt.Sprintf("%.48s-%x", readable, sum[:4])
}
