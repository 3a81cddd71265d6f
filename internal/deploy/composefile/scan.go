package composefile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"go.yaml.in/yaml/v4"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

const (
	// MaxFileSize is the limit of a Compose file, and of a file with variables, in bytes.
	MaxFileSize = 4 << 20
	// MaxValues is the limit of keys and values in a file, after its aliases are expanded.
	MaxValues = 100_000
	maxFiles  = 1000
)

var errTooLarge = fmt.Errorf("the file is larger than %d MiB", MaxFileSize>>20)

// document is one YAML document, as it was written.
type document struct {
	path string
	tree any
	root *yaml.Node // only of a pasted file
	dir  string     // to which the paths of a pasted file are relative
}

// scan checks the limits of a file and of those that it includes or extends, and records their documents. It
// returns the file in UTF-8. The file's paths are relative to dir.
func (p *Project) scan(path, dir string, stdin io.Reader) (content []byte, err error) {
	if path == "-" {
		content, err = readAll(path, stdin)
	} else {
		content, err = readFile(path)
	}
	if err != nil {
		return nil, err
	}
	if content, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), content); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	trees, err := parse(content)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", relative(path), err)
	}
	for _, tree := range trees {
		p.documents = append(p.documents, document{path: path, tree: tree})
		if err := checkIncludedVariables(tree, dir); err != nil {
			return nil, err
		}
	}
	for _, other := range references(trees) {
		other = absolute(dir, other)
		if slices.ContainsFunc(p.documents, func(d document) bool { return d.path == other }) {
			continue
		}
		if len(p.documents) >= maxFiles {
			return nil, fmt.Errorf("the project has more than %d files", maxFiles)
		}
		// A path may have variables. The loader reports files that are really missing.
		if _, err := p.scan(other, filepath.Dir(other), nil); err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, err
		}
	}
	return content, nil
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
			return nil, err
		}
		if !fits(&root, &budget) {
			return nil, fmt.Errorf("the file has more than %d keys and values when its aliases are expanded", MaxValues)
		}
		var tree any
		if err := root.Decode(&tree); err != nil {
			return nil, err
		}
		trees = append(trees, tree)
	}
}

// fits subtracts the nodes of a tree from budget, and stops when that is used up. So it also ends for a cycle.
func fits(node *yaml.Node, budget *int) bool {
	if *budget--; *budget < 0 {
		return false
	}
	if node.Alias != nil {
		return fits(node.Alias, budget)
	}
	return !slices.ContainsFunc(node.Content, func(child *yaml.Node) bool { return !fits(child, budget) })
}

// references returns the files in include and extends.
func references(trees []any) (paths []string) {
	for _, tree := range trees {
		for _, entry := range asList(asMap(tree)["include"]) {
			paths = append(paths, includedPaths(entry)...)
		}
		for _, service := range asMap(asMap(tree)["services"]) {
			paths = append(paths, pathOf(asMap(asMap(service)["extends"])["file"], ""))
		}
	}
	return slices.DeleteFunc(paths, func(path string) bool { return path == "" })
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
