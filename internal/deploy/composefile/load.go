// Package composefile reads Compose files as Compose does, and refuses the keys that skep cannot give an effect.
package composefile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing/fstest"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/consts"
	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"

	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// Options say what to read. What they leave out is found as Compose finds it.
type Options struct {
	Name      string   // of the stack
	Files     []string // "-" is Stdin
	EnvFiles  []string
	Profiles  []string
	Directory string   // to which paths are relative
	Environ   []string // KEY=VALUE
	Stdin     io.Reader
}

// Project is a loaded project.
type Project struct {
	*types.Project
	// IsPasted is set by [LoadPasted]. Nothing of this machine may be read for such a project.
	IsPasted bool
	// Unset has the variables that a pasted project uses without a value or a default.
	Unset []string
	// IsRenamed is set if [Options] has another name than the project would have without it.
	IsRenamed bool
	// StackLabels are the labels for services that [SettingsKey] asks for.
	StackLabels map[string]string
	// defaultName is the name of a project on a disk, unless the user gives one.
	defaultName string
	// model has the merged files, with paths as they were written.
	model     map[string]any
	documents []document
	folder    fstest.MapFS // all files of a pasted project
	used      int64        // see charge
}

// Load reads a project. Its error names all refused keys. It is for commands that exit when ctx ends: see interruptible.
func Load(ctx context.Context, o Options) (*Project, error) {
	return interruptible(ctx, func() (*Project, error) { return load(ctx, o) })
}

// interruptible returns the result of read, or an error as soon as ctx ends. Neither compose-go nor the read of a pipe
// can be stopped, so read then goes on until it is done or the process exits. It must change nothing.
func interruptible[T any](ctx context.Context, read func() (T, error)) (none T, _ error) {
	var result T
	done := make(chan error, 1)
	go func() {
		var err error
		defer func() {
			if cause := recover(); cause != nil { // compose-go asserts the types of some values before it has validated them
				err = fmt.Errorf("a Compose file has a value of the wrong type (%v)", cause)
			}
			done <- err
		}()
		result, err = read()
	}()
	select {
	case err := <-done:
		return result, err
	case <-ctx.Done():
		return none, fmt.Errorf("read the Compose files: %w", context.Cause(ctx))
	}
}

func load(ctx context.Context, o Options) (*Project, error) {
	p := &Project{}
	found, err := p.discover(o)
	if err != nil {
		return nil, err
	}
	if len(found.ConfigPaths) == 0 {
		return nil, ErrNoProject
	}
	details, err := p.scan(found, o.Name, o.Stdin)
	if err != nil {
		return nil, err
	}
	if err := checkCurrent(details.WorkingDir); err != nil {
		return nil, err
	}
	profiles := activeProfiles(o, found.Environment)
	p.IsRenamed = o.Name != "" && o.Name != p.defaultName
	common := func(l *loader.Options) {
		name := cmp.Or(o.Name, found.Environment[consts.ComposeProjectName])
		l.SetProjectName(cmp.Or(name, loader.NormalizeProjectName(filepath.Base(details.WorkingDir))), name != "")
		l.Profiles = profiles
		l.SkipResolveEnvironment, l.SkipResolveLabels = true, true
	}
	unresolved := func(l *loader.Options) { l.ResolvePaths = false }
	if p.model, err = loader.LoadModelWithContext(ctx, details, common, unresolved); err != nil {
		// The library has no type for this error, and its words are those of JSON Schema.
		return nil, errors.New(strings.Replace(err.Error(), " false schema", " is no key of Compose files", 1))
	}
	if err := p.checkDependencies(profiles); err != nil {
		return nil, err
	}
	if p.Project, err = loader.LoadWithContext(ctx, details, common); err != nil {
		return nil, err
	}
	p.ComposeFiles = found.ConfigPaths
	return p, errors.Join(p.checkKeys(), p.readSettings(), p.eachContainer(p.resolveFiles))
}

// checkCurrent refuses a project in or below a localvolume.OlderPath. A shell stays in its directory when a node renames
// that, and goes on showing the former path.
func checkCurrent(project string) error {
	for dir := project; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if !localvolume.OlderSince(dir).IsZero() {
			current := strings.TrimSuffix(dir, filepath.Ext(dir)) + strings.TrimPrefix(project, dir)
			return fmt.Errorf("the project is in %s, an older copy that a move, a failover or an import has set aside; "+
				"run cd %s for the current one, or rename the copy to deploy it", dir, current)
		}
	}
	return nil
}

// ErrNoProject says that there is no Compose file to read.
var ErrNoProject = errors.New("there is no compose.yaml in this directory or above it: name a file with -f")

// envFilesVariable has the default of Options.EnvFiles, separated by commas. compose-go leaves it to its caller.
const envFilesVariable = "COMPOSE_ENV_FILES"

// discover finds the files and the variables of a project. The result may have no files.
func (p *Project) discover(o Options) (*cli.ProjectOptions, error) {
	// Compose ignores it. But a script whose variable is not set must not reach the project in whose directory it runs.
	if name, isSet := types.NewMapping(o.Environ)[consts.ComposeProjectName]; isSet && o.Name == "" && strings.TrimSpace(name) == "" {
		return nil, errors.New(consts.ComposeProjectName + " is empty: give it a name, or unset it")
	}
	envFiles := o.EnvFiles
	if len(envFiles) == 0 {
		envFiles = splitList(types.NewMapping(o.Environ)[envFilesVariable])
	}
	// compose-go would take the project of a parent for that of a misspelled directory.
	if _, err := os.Stat(o.Directory); err != nil && o.Directory != "" {
		return nil, fmt.Errorf("--project-directory: %w", err)
	}
	// As in Compose, .env of the current directory may name the files, and that of the project is read afterwards.
	return cli.NewProjectOptions(o.Files,
		cli.WithWorkingDirectory(o.Directory), cli.WithEnv(o.Environ),
		cli.WithEnvFiles(envFiles...), p.readDotEnv,
		cli.WithConfigFileEnv, cli.WithDefaultConfigPath,
		cli.WithEnvFiles(envFiles...), p.readDotEnv)
}

// IsSelectedBy reports whether an environment has a variable with which Compose selects a project.
func IsSelectedBy(environ []string) bool {
	variables := types.NewMapping(environ)
	_, hasName := variables[consts.ComposeProjectName]
	return hasName || variables[consts.ComposeFilePath] != "" || variables[envFilesVariable] != ""
}

func activeProfiles(o Options, variables types.Mapping) []string {
	if len(o.Profiles) > 0 {
		return o.Profiles
	}
	return splitList(strings.ReplaceAll(variables[consts.ComposeProfiles], " ", ""))
}

// splitList returns the entries between the commas of a variable, without empty ones.
func splitList(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == ',' })
}

// ExternalNames returns the names in the swarm of the project's external volumes, networks, secrets and configs.
func (p *Project) ExternalNames() (names []string) {
	add := func(name string, isExternal types.External) {
		if isExternal {
			names = append(names, name)
		}
	}
	for _, v := range p.Volumes {
		add(v.Name, v.External)
	}
	for _, n := range p.Networks {
		add(n.Name, n.External)
	}
	for _, s := range p.Secrets {
		add(s.Name, s.External)
	}
	for _, c := range p.Configs {
		add(c.Name, c.External)
	}
	return names
}

// Has reports whether the files set the key at a path, such as services, web, dns.
func (p *Project) Has(path ...string) bool { return depth(p.model, path) == len(path) }

// BindSource returns the source of the mount at target as it is written, after interpolation: "./data", "~/x" or
// "/srv". That of an included file is relative to the project too. section is "services" or "jobs".
func (p *Project) BindSource(section, name, target string) string {
	for _, entry := range asList(asMap(asMap(p.model[section])[name])["volumes"]) {
		if volume := asMap(entry); volume["target"] == target {
			return pathOf(volume, "source")
		}
	}
	return ""
}

// Refusal returns an error about the key at a path, such as services, web, dns. It names the file with that key.
func (p *Project) Refusal(reason string, path ...string) error {
	where := path[0]
	if len(path) > 1 {
		where = strings.TrimSuffix(path[0], "s") + " " + path[1]
	}
	if len(path) > 2 {
		where += ": " + strings.Join(path[2:], ".")
	}
	if p.IsPasted {
		return fmt.Errorf("%s: %s: %s", p.lineOf(path), where, reason)
	}
	return fmt.Errorf("%s: %s: %s", relative(p.fileWith(path)), where, reason)
}

// fileWith returns the last file that has the longest part of a path.
func (p *Project) fileWith(path []string) string {
	file, longest := p.documents[0].path, 0
	for _, d := range p.documents {
		if n := depth(d.tree, path); n >= longest {
			file, longest = d.path, n
		}
	}
	return file
}

// depth returns how many keys of a path a tree has. It looks into all entries of lists.
func depth(tree any, path []string) (n int) {
	if entries, isList := tree.([]any); isList {
		for _, entry := range entries {
			n = max(n, depth(entry, path))
		}
		return n
	}
	if len(path) == 0 {
		return 0
	}
	if below, ok := asMap(tree)[path[0]]; ok {
		return 1 + depth(below, path[1:])
	}
	return 0
}

// relative shortens a path below the current directory.
func relative(path string) string {
	dir, _ := os.Getwd() // without it, the path stays as it is
	if short, err := filepath.Rel(dir, path); err == nil && filepath.IsLocal(short) {
		return short
	}
	return path
}

func absolute(dir, path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(dir, path)
}

func asMap(value any) map[string]any {
	m, _ := value.(map[string]any)
	return m
}

// asList returns a list's entries, or any other value as the only entry.
func asList(value any) []any {
	if list, ok := value.([]any); ok || value == nil {
		return list
	}
	return []any{value}
}

// pathOf returns the path of an entry in its short form, or in the long form with a key.
func pathOf(entry any, key string) string {
	if long := asMap(entry); long != nil {
		entry = long[key]
	}
	path, _ := entry.(string)
	return path
}
