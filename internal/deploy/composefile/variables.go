package composefile

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/types"

	"github.com/skep/skep/internal/lib/textfile"
)

// afterLoneCR matches a variable that compose-go would take for a part of the line before it.
var afterLoneCR = regexp.MustCompile(`\r[^\r\n]*=`)

// readDotEnv adds the variables of .env, or of the files that replace it, to those of the process.
func (p *Project) readDotEnv(o *cli.ProjectOptions) error {
	variables := types.Mapping{}
	for _, path := range o.EnvFiles {
		if err := p.readVariables(path, "", variables, o.Environment); err != nil {
			return err
		}
	}
	o.Environment.Merge(variables)
	return nil
}

// resolveFiles adds what env_file and label_file have to a container. compose-go would read them only from the disk,
// only in UTF-8, and not for jobs.
func (p *Project) resolveFiles(c *types.ContainerSpec, key ...string) error {
	if p.charge(0) != nil {
		return nil // an earlier container has reported it
	}
	variables, labels := c.Environment.Resolve(p.Environment.Resolve).ToMapping(), types.Mapping{}
	known := p.Environment.Clone().Merge(variables)
	for _, file := range c.EnvFiles {
		err := p.readVariables(file.Path, file.Format, variables, known)
		if err != nil && (bool(file.Required) || !errors.Is(err, fs.ErrNotExist)) {
			return p.Refusal(err.Error(), append(key, "env_file")...)
		}
	}
	for _, path := range c.LabelFiles {
		if err := p.readVariables(path, "", labels, labels.Clone()); err != nil {
			return p.Refusal(err.Error(), append(key, "label_file")...)
		}
	}
	c.Environment = variables.ToMappingWithEquals().OverrideBy(c.Environment)
	c.Labels = types.Labels(types.Mapping(c.Labels).Clone().Merge(labels))
	return nil
}

// readVariables parses a file in the form of .env. Its values may use those that are known, and else each other.
func (p *Project) readVariables(path, format string, into, known types.Mapping) error {
	file, err := p.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	content, err := textfile.Read(file, MaxFileSize)
	text := string(content)
	if !strings.Contains(strings.TrimSpace(text), "\n") {
		text = strings.ReplaceAll(text, "\r", "\n")
	}
	switch {
	case err != nil:
		return fmt.Errorf("%s: %w", path, err)
	case isMisread(text):
		return misreadError(path)
	}
	if err := p.charge(len(text) + rereadSize(text) + valueSize*strings.Count(text, "=")); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	lookup := func(name string) (string, bool) {
		value, ok := known[name]
		if !ok {
			value, ok = into[name]
		}
		if p.charge(len(value)) != nil {
			return "", true
		}
		return value, ok
	}
	text += "\n" // compose-go misreads a name without a value at the very end
	err = dotenv.ParseWithFormat(strings.NewReader(text), path, into, lookup, format)
	if excess := p.charge(0); excess != nil {
		return fmt.Errorf("%s: %w", path, excess)
	}
	return err
}

func isMisread(text string) bool {
	return strings.Contains(text, "\x00") || afterLoneCR.MatchString(text)
}

func misreadError(path string) error {
	return fmt.Errorf("%s is saved as UTF-16, or has lines that end with CR alone: save it as UTF-8, with LF", path)
}

// readIncludedVariables returns the variables of an include, after checking the files that compose-go reads for it.
func (p *Project) readIncludedVariables(paths []string, outer types.Mapping) (types.Mapping, error) {
	own := types.Mapping{}
	for _, path := range paths {
		if info, err := os.Stat(path); err != nil || info.IsDir() {
			continue // the loader reports it, if the file is needed
		}
		if content, _ := readFile(path); isMisread(string(content)) { // readVariables reports the error
			return nil, misreadError(path)
		}
		if err := p.readVariables(path, "", own, outer); err != nil {
			return nil, err
		}
	}
	return outer.Clone().Merge(own), nil
}

// eachContainer lets change edit all services, jobs and entries of pre_start. It gets their section and name.
func (p *Project) eachContainer(change func(c *types.ContainerSpec, key ...string) error) error {
	var all []error
	for _, name := range p.ServiceNames() {
		service := p.Services[name]
		all = append(all, change(&service.ContainerSpec, "services", name))
		for i := range service.PreStart {
			all = append(all, change(&service.PreStart[i].ContainerSpec, "services", name, "pre_start"))
		}
		p.Services[name] = service
	}
	for _, name := range slices.Sorted(maps.Keys(p.Jobs)) {
		job := p.Jobs[name]
		all = append(all, change(&job.ContainerSpec, "jobs", name))
		p.Jobs[name] = job
	}
	return errors.Join(all...)
}
