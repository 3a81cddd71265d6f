package stack

import (
	"cmp"
	"fmt"
	"io"
	"os"

	"github.com/compose-spec/compose-go/v2/types"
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

// limit returns the size in bytes from which managers refuse the content.
func (k Kind) limit() int {
	if k == Secret {
		return validate.MaxSecretSize
	}
	return validate.MaxConfigSize
}

// Content is a secret or a config. An external one has only its kind and name.
type Content struct {
	Kind       Kind
	Name       string
	External   bool
	Data       []byte
	Labels     map[string]string
	Templating string
}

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
	limit := kind.limit()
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
