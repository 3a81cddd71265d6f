package composefile

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/compose-spec/compose-go/v2/consts"
	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"

	"github.com/skep/skep/internal/lib/textfile"
)

// MaxPastedSize is the limit of a pasted Compose file, and of its variables, in bytes.
const MaxPastedSize = 512 << 10

// pastedName is the name of a pasted file for compose-go, which never opens it.
const pastedName = "compose.yaml"

// ErrNoFiles is the error for the keys that need a project on a disk.
var ErrNoFiles = errors.New("the form cannot read files for this")

// Pasted is a project that someone else than the user of this process may have written.
type Pasted struct {
	Name      string // of the stack; "" for the name in the file
	Compose   string // replaces the Compose files of Folder
	Variables string // in the form of .env; they follow those of Folder
	Folder    Folder // may be empty
}

// ReadText returns an uploaded file in UTF-8, with \n at the end of its lines.
func ReadText(r io.Reader) (string, error) {
	text, err := textfile.Read(r, MaxPastedSize)
	if err != nil {
		return "", err
	}
	if !utf8.Valid(text) || bytes.IndexByte(text, 0) >= 0 {
		return "", errors.New("no text in UTF-8: save it as UTF-8")
	}
	return strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(text)), nil
}

// LoadPasted reads a project without any access to this machine's files and environment. Its errors name lines.
//
// Three mechanisms ensure that. compose-go gets no text, only trees with allowed keys. It runs without the steps
// that open files. And the methods through which other packages read for the project see only its [Folder].
//
// compose-go writes warnings with parts of the text to the standard logger of logrus. The caller should discard them.
func LoadPasted(ctx context.Context, pasted Pasted) (p *Project, err error) {
	defer func() {
		if recover() != nil { // compose-go asserts the types of some values before it has validated them
			p, err = nil, errors.New("the Compose file has a value of the wrong type")
		}
	}()
	p = &Project{IsPasted: true}
	if p.folder, err = pasted.Folder.fileSystem(pasted.Variables); err != nil {
		return nil, err
	}
	variables := types.Mapping{}
	if err := p.readVariables(".env", "", variables, nil); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("variables: %w", err)
	}
	if err := p.parsePasted(pasted, variables); err != nil {
		return nil, err
	}
	name := cmp.Or(pasted.Name, p.ownName(variables, pasted.Folder.Name))
	switch {
	case name == "":
		return nil, errors.New("the stack needs a name")
	case name != loader.NormalizeProjectName(name):
		return nil, errors.New("the name of a stack has only a-z, 0-9, - and _, and begins with a letter or digit")
	}
	details := types.ConfigDetails{Environment: variables}
	for _, d := range p.documents {
		file := types.ConfigFile{Filename: pastedName, Content: []byte{}, Config: asMap(d.tree)}
		details.ConfigFiles = append(details.ConfigFiles, file)
	}
	profiles := strings.Split(strings.ReplaceAll(variables[consts.ComposeProfiles], " ", ""), ",")
	isolated := func(l *loader.Options) {
		l.SetProjectName(name, true)
		l.Profiles = profiles
		l.ResolvePaths, l.SkipInclude, l.SkipResolveEnvironment, l.SkipResolveLabels = false, true, true, true
		l.ResourceLoaders = []loader.ResourceLoader{noResources{}}
		l.Interpolate.Substitute = substitute
	}
	if p.model, err = loader.LoadModelWithContext(ctx, details, isolated); err != nil {
		return nil, p.withLines(err)
	}
	if err := p.checkDependencies(profiles); err != nil {
		return nil, err
	}
	if _, err := p.resolvePaths(p.model, nil); err != nil {
		return nil, err
	}
	options := loader.ToOptions(&details, []func(*loader.Options){isolated})
	if p.Project, err = loader.ModelToProject(p.model, options, details); err != nil {
		return nil, p.withLines(err)
	}
	p.findUnset()
	return p, errors.Join(p.checkKeys(), p.readSettings(), p.eachContainer(p.resolveFiles))
}

// noResources takes all files that compose-go would load, and loads none.
type noResources struct{}

func (noResources) Accept(string) bool                           { return true }
func (noResources) Load(context.Context, string) (string, error) { return "", ErrNoFiles }
func (noResources) Dir(string) string                            { return "" }

func substitute(text string, lookup template.Mapping) (string, error) {
	return template.SubstituteWithOptions(text, lookup, template.WithoutLogging)
}

// ownName returns the name that the project has unless the user gives one. directory is the name of its directory.
func (p *Project) ownName(variables types.Mapping, directory string) string {
	inFile := ""
	for _, d := range p.documents {
		inFile = cmp.Or(pathOf(asMap(d.tree)["name"], ""), inFile)
	}
	inFile = (&meter{variables: variables}).expand(inFile)
	return cmp.Or(variables[consts.ComposeProjectName], loader.NormalizeProjectName(cmp.Or(inFile, directory)))
}

func (p *Project) findUnset() {
	unset := map[string]bool{}
	for _, d := range p.documents {
		for name, v := range template.ExtractVariables(asMap(d.tree), template.DefaultPattern) {
			if _, isSet := p.Environment[name]; !isSet && v.DefaultValue == "" && v.PresenceValue == "" {
				unset[name] = true
			}
		}
	}
	p.Unset = slices.Sorted(maps.Keys(unset))
}

// withLines adds the line of a key to each sentence of compose-go that names one.
func (p *Project) withLines(err error) error {
	key := regexp.MustCompile(`\b(services|jobs|networks|volumes|secrets|configs)(\.[\w-]+)+`)
	words := strings.NewReplacer("validating "+pastedName+": ", "", " false schema", " is no key of Compose files")
	var all []error
	for text := range strings.SplitSeq(words.Replace(err.Error()), "\n") {
		if path := key.FindString(text); path != "" {
			text = fmt.Sprintf("%s: %s", p.lineOf(strings.Split(path, ".")), text)
		}
		all = append(all, errors.New(text))
	}
	return errors.Join(all...)
}
