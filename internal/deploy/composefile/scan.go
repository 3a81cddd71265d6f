package composefile

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/consts"
	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v4"

	"github.com/skep/skep/internal/lib/textfile"
)

const (
	// MaxFileSize is the limit of a Compose file, and of a file with variables, in bytes.
	MaxFileSize = 4 << 20
	// MaxValues is the limit of keys and values in a file, after its aliases are expanded.
	MaxValues = 100_000
	// maxDocuments limits the YAML documents of a project. One that is included twice counts twice.
	maxDocuments = 1000
	maxDepth     = 100
)

var errTooLarge = fmt.Errorf("the file is larger than %d MiB", MaxFileSize>>20)

// document is one YAML document, as it was written.
type document struct {
	path string
	tree any
	root *yaml.Node // only of a pasted file
	dir  string     // to which the paths of a pasted file are relative
	// isIncluded is set if an include has led to the file.
	isIncluded bool
}

// scanner follows the includes and extends of a project as compose-go will, records its documents, and checks its limits.
type scanner struct {
	expansion
	project *Project
	parsed  map[string][]any // documents, by path
	// including has the chain of includes that has led to the current file.
	including []string
	defined   map[string]bool // by path
	extended  map[string]bool // the files in extends that were measured with the current variables
	documents int
}

// scan reads the files of a project for compose-go. name is that of the stack, or "" for the project's own.
func (p *Project) scan(found *cli.ProjectOptions, name string, stdin io.Reader) (details types.ConfigDetails, err error) {
	details.Environment = found.Environment
	if details.WorkingDir, err = found.GetWorkingDir(); err != nil {
		return details, err
	}
	s := &scanner{project: p, parsed: map[string][]any{}, defined: map[string]bool{}, extended: map[string]bool{}}
	for _, path := range found.ConfigPaths {
		content, err := s.read(path, stdin)
		if err != nil {
			return details, err
		}
		details.ConfigFiles = append(details.ConfigFiles, types.ConfigFile{Filename: path, Content: content})
	}
	p.defaultName = p.ownName(found.Environment, filepath.Base(details.WorkingDir))
	s.definitions, s.variables = map[string]definition{}, found.Environment.Clone()
	s.variables[consts.ComposeProjectName] = cmp.Or(name, p.defaultName)
	for _, path := range found.ConfigPaths {
		if err := s.followIncludes(path, details.WorkingDir); err != nil {
			return details, err
		}
	}
	return details, s.check()
}

// read parses a file, and returns it in UTF-8.
func (s *scanner) read(path string, stdin io.Reader) (content []byte, err error) {
	if path == "-" {
		content, err = readAll(path, stdin)
	} else {
		content, err = readFile(path)
	}
	if err != nil {
		return nil, err
	}
	if content, err = textfile.Decode(content); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if s.parsed[path], err = parse(content); err != nil {
		return nil, fmt.Errorf("%s: %w", relative(path), err)
	}
	for _, tree := range s.parsed[path] {
		s.project.documents = append(s.project.documents, document{path: path, tree: tree, isIncluded: len(s.including) > 0})
	}
	return content, nil
}

// use measures one use of a file, and the files that it extends. The file's paths are relative to dir.
func (s *scanner) use(path, dir string) error {
	if _, isParsed := s.parsed[path]; !isParsed {
		// A variable in the path may have no value. The loader reports that, and missing files.
		if info, err := os.Stat(path); err != nil || info.IsDir() {
			return nil
		}
		if _, err := s.read(path, nil); err != nil {
			return err
		}
	}
	trees, isNew := s.parsed[path], !s.defined[path]
	if s.documents += len(trees); s.documents > maxDocuments {
		return fmt.Errorf("the project has more than %d files and documents when each include is counted", maxDocuments)
	}
	if s.measure(trees); s.size > maxExpandedSize {
		return fmt.Errorf("%s: %w", relative(path), errExpansion)
	}
	s.defined[path] = true
	for _, tree := range trees {
		if isNew {
			s.define(tree)
		}
		for _, service := range servicesOf(tree) {
			file := s.expand(pathOf(asMap(service["extends"])["file"], ""))
			base := absolute(dir, file)
			if file == "" || s.extended[base] {
				continue
			}
			s.extended[base] = true
			if err := s.use(base, filepath.Dir(base)); err != nil {
				return err
			}
		}
	}
	return nil
}

// followIncludes is like use, and also measures all that the file includes.
func (s *scanner) followIncludes(path, dir string) error {
	if slices.Contains(s.including, path) {
		return fmt.Errorf("include cycle detected: %s -> %s", strings.Join(s.including, " -> "), path)
	}
	if err := s.use(path, dir); err != nil {
		return err
	}
	s.including = append(s.including, path)
	for _, tree := range s.parsed[path] {
		for _, entry := range asList(asMap(tree)["include"]) {
			if err := s.include(entry, dir); err != nil {
				return err
			}
		}
	}
	s.including = s.including[:len(s.including)-1]
	return nil
}

// include follows an entry of include, which has a directory and variables of its own.
func (s *scanner) include(entry any, dir string) (err error) {
	resolve := func(path any) string { return absolute(dir, s.expand(pathOf(path, ""))) }
	var paths, envFiles []string
	for _, path := range includedPaths(entry) {
		paths = append(paths, resolve(path))
	}
	if len(paths) == 0 {
		return errors.New("an entry of include has no path")
	}
	own := filepath.Dir(paths[0])
	if given := pathOf(asMap(entry), "project_directory"); given != "" {
		own = resolve(given)
	}
	for _, file := range asList(asMap(entry)["env_file"]) {
		envFiles = append(envFiles, resolve(file))
	}
	if len(envFiles) == 0 {
		envFiles = []string{filepath.Join(own, ".env")}
	}
	variables, extended := s.variables, s.extended
	defer func() { s.variables, s.extended = variables, extended }()
	s.extended = map[string]bool{}
	if s.variables, err = s.project.readIncludedVariables(envFiles, variables); err != nil {
		return err
	}
	for _, path := range paths {
		if err := s.followIncludes(path, own); err != nil {
			return err
		}
	}
	return nil
}

func readFile(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return readAll(path, file)
}

func readAll(path string, r io.Reader) ([]byte, error) {
	content, err := io.ReadAll(io.LimitReader(r, MaxFileSize+1))
	if err == nil && len(content) > MaxFileSize {
		return nil, fmt.Errorf("%s: %w", relative(path), errTooLarge)
	}
	return content, err
}

// parse returns the documents of a file.
func parse(content []byte) (trees []any, err error) {
	budget := MaxValues
	for decoder := yaml.NewDecoder(bytes.NewReader(content)); ; {
		var root yaml.Node
		if err := decoder.Decode(&root); errors.Is(err, io.EOF) {
			return trees, nil
		} else if err != nil {
			return nil, errors.Join(err, pastingMistake(string(content)))
		}
		if err := checkNodes(&root, &budget, 0); err != nil {
			return nil, err
		}
		var tree any
		if err := root.Decode(&tree); err != nil {
			return nil, err
		}
		if tree, err = withStringKeys(tree); err != nil {
			return nil, err
		}
		trees = append(trees, tree)
	}
}

// checkNodes subtracts the nodes of a tree from budget, and stops at the first limit. So it also ends for a cycle.
func checkNodes(node *yaml.Node, budget *int, depth int) error {
	switch *budget--; {
	case *budget < 0:
		return fmt.Errorf("the file has more than %d keys and values when its aliases are expanded", MaxValues)
	case depth > maxDepth:
		return fmt.Errorf("line %d: the file has more than %d levels when its aliases are expanded", node.Line, maxDepth)
	case node.Alias != nil:
		return checkNodes(node.Alias, budget, depth)
	}
	for _, child := range node.Content {
		if err := checkNodes(child, budget, depth+1); err != nil {
			return err
		}
	}
	return nil
}

// includedPaths returns the files of an entry of include.
func includedPaths(entry any) (paths []string) {
	if long := asMap(entry); long != nil {
		entry = long["path"]
	}
	for _, path := range asList(entry) {
		paths = append(paths, pathOf(path, ""))
	}
	return paths
}
