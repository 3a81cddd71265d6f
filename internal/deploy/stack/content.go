package stack

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/swarm/manager/control/validate"
)

// Kind tells secrets from configs.
type Kind string

// The kinds of [Content].
const (
	Secret Kind = "secret"
	Config Kind = "config"
)

// Content is a secret or a config. An external one has only its kind and name.
type Content struct {
	Kind       Kind
	Name       string
	External   bool
	Data       []byte
	Labels     map[string]string
	Templating string
}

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

// addReferences gives the container its secrets and configs.
func (w *workload) addReferences() {
	c := w.spec.TaskTemplate.ContainerSpec
	for _, given := range w.Secrets {
		name := w.addContent(Secret, given.Source, types.FileObjectConfig(w.project.Secrets[given.Source]))
		if given.Target == "/run/secrets/"+given.Source {
			given.Target = given.Source // the default; templates ask for a secret by its target as it is stored
		}
		file := fileTarget(types.FileReferenceConfig(given))
		c.Secrets = append(c.Secrets, &swarm.SecretReference{SecretName: name, File: &file})
	}
	for _, given := range w.Configs {
		name := w.addContent(Config, given.Source, types.FileObjectConfig(w.project.Configs[given.Source]))
		file := swarm.ConfigReferenceFileTarget(fileTarget(types.FileReferenceConfig(given)))
		c.Configs = append(c.Configs, &swarm.ConfigReference{ConfigName: name, File: &file})
	}
}

func fileTarget(given types.FileReferenceConfig) swarm.SecretReferenceFileTarget {
	return swarm.SecretReferenceFileTarget{
		Name: cmp.Or(given.Target, given.Source), UID: cmp.Or(given.UID, "0"), GID: cmp.Or(given.GID, "0"),
		Mode: os.FileMode(*cmp.Or(given.Mode, new(types.FileMode(0o444)))),
	}
}

// addContent adds one of the project's secrets or configs to the stack, and returns its name in the swarm.
func (t *translator) addContent(kind Kind, key string, given types.FileObjectConfig) string {
	c := Content{Kind: kind, Name: given.Name, External: bool(given.External)}
	if !c.External {
		var err error
		c.Labels, c.Templating = t.labels(given.Labels), given.TemplateDriver
		if c.Data, err = t.readContent(kind, given); err != nil {
			t.refuse(err.Error(), string(kind)+"s", key)
		}
	}
	t.contents[string(kind)+" "+c.Name] = c
	return c.Name
}

func (t *translator) readContent(kind Kind, given types.FileObjectConfig) (data []byte, err error) {
	limit := validate.MaxConfigSize
	if kind == Secret {
		limit = validate.MaxSecretSize
	}
	switch {
	case given.File != "":
		data, err = t.readUpTo(given.File, limit)
	case given.Environment != "":
		if data = []byte(t.project.Environment[given.Environment]); len(data) == 0 {
			err = fmt.Errorf("the variable %s is empty or not set", given.Environment)
		}
	default:
		data = []byte(given.Content)
	}
	if err == nil && (len(data) == 0 || len(data) >= limit) {
		err = fmt.Errorf("a %s must have at least one byte, and less than %d KiB", kind, limit>>10)
	}
	return data, err
}

func (t *translator) readUpTo(path string, limit int) ([]byte, error) {
	file, err := t.project.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return io.ReadAll(io.LimitReader(file, int64(limit)))
}

// mountedFile is a file below the source of a bind mount.
type mountedFile struct {
	name string // relative to the source, with slashes; "." for the source itself
	data []byte
	mode os.FileMode
}

// bindAsConfigs copies the source of a bind mount into configs. If it cannot, it returns why.
func (w *workload) bindAsConfigs(m mount.Mount) (why string) {
	info, err := w.project.Stat(m.Source)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return "it does not exist here"
	case err != nil:
		return err.Error()
	case info.IsDir() && !m.ReadOnly:
		return "the task may write to it: add :ro to copy it, or use a named volume for data"
	case info.Mode().IsRegular() && info.Size() == 0 && !m.ReadOnly:
		return "it is empty, and the task may write to it: add :ro to copy it, or use a named volume for data"
	}
	files, err := readMounted(m.Source)
	if err != nil {
		return err.Error()
	}
	if info.IsDir() {
		// Like the bind mount, this hides the image's files in that directory.
		options := &mount.TmpfsOptions{Mode: 0o755}
		w.addMount(mount.Mount{Type: mount.TypeTmpfs, Target: m.Target, ReadOnly: true, TmpfsOptions: options})
	} else if !m.ReadOnly {
		w.note("service %s gets a read-only copy of %s", w.Name, filepath.Base(m.Source))
	}
	c := w.spec.TaskTemplate.ContainerSpec
	for _, f := range files {
		target := path.Join(m.Target, f.name)
		name := w.mountedName(target)
		content := Content{Kind: Config, Name: name, Data: f.data, Labels: w.labels(nil)}
		if len(f.data) == 0 {
			content.Data, content.Templating = []byte(emptyTemplate), templateDriver
		}
		w.contents[string(Config)+" "+name] = content
		file := &swarm.ConfigReferenceFileTarget{Name: target, UID: "0", GID: "0", Mode: f.mode}
		c.Configs = append(c.Configs, &swarm.ConfigReference{ConfigName: name, File: file})
	}
	return ""
}

// mountedName returns the name of the config with a mounted file. It leaves room for a version in 64 characters.
func (w *workload) mountedName(target string) string {
	readable := regexp.MustCompile(`[^a-zA-Z0-9_.-]`).ReplaceAllString(w.spec.Name+"-"+path.Base(target), "_")
	sum := sha256.Sum256([]byte(w.spec.Name + target))
	return fmt.Sprintf("%.48s-%x", readable, sum[:4])
}

// readMounted reads a file, or all files of a directory.
func readMounted(source string) (files []mountedFile, err error) {
	if source, err = filepath.EvalSymlinks(source); err != nil {
		return nil, err
	}
	size := 0
	err = filepath.WalkDir(source, func(file string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		info, err := os.Stat(file)
		switch {
		case err != nil:
			return err
		case !info.Mode().IsRegular():
			return fmt.Errorf("%s is no regular file", entry.Name())
		case info.Size() >= validate.MaxConfigSize:
			return fmt.Errorf("%s has %d KiB or more", entry.Name(), validate.MaxConfigSize>>10)
		}
		if size += int(info.Size()); len(files) == maxFiles || size > maxDirectorySize {
			return fmt.Errorf("it has more than %d files or %d MiB: put them into the image", maxFiles, maxDirectorySize>>20)
		}
		f := mountedFile{mode: 0o444}
		// Windows has no executable bit. As with docker build, all files from there are executable.
		if info.Mode()&0o100 != 0 || runtime.GOOS == "windows" {
			f.mode = 0o555
		}
		f.name = cmp.Or(filepath.ToSlash(strings.TrimPrefix(file, source)), ".")
		f.data, err = os.ReadFile(file)
		files = append(files, f)
		return err
	})
	return files, err
}
