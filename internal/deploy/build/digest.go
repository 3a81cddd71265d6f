package build

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/patternmatcher"
	"github.com/moby/patternmatcher/ignorefile"
)

// digest returns a hash of all that decides the image's content, except for base images. Owners and times of
// files do not count, so that each checkout of a commit has the same hash.
func (b *Build) digest() (string, error) {
	hash := sha256.New()
	fmt.Fprintf(hash, "%q %q\n", b.contentFlags(), b.Config.DockerfileInline)
	ignoreFiles := []string{filepath.Join(b.Config.Context, ".dockerignore")}
	if file := b.dockerfile(); file != "-" {
		if err := hashFile(hash, file); err != nil {
			return "", err
		}
		// BuildKit prefers the file beside the Dockerfile, and the classic builder does not know it.
		if _, err := os.Stat(file + ".dockerignore"); err == nil {
			ignoreFiles = append(ignoreFiles, file+".dockerignore")
		}
	}
	for _, ignoreFile := range ignoreFiles {
		if err := hashDirectory(hash, b.Config.Context, ignoreFile); err != nil {
			return "", err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(b.Config.AdditionalContexts)) {
		source := b.Config.AdditionalContexts[name]
		switch {
		case strings.HasPrefix(source, "docker-image://"):
			fmt.Fprintf(hash, "%q %q\n", name, source)
		case filepath.IsAbs(source):
			fmt.Fprintf(hash, "%q\n", name)
			if err := hashDirectory(hash, source, filepath.Join(source, ".dockerignore")); err != nil {
				return "", err
			}
		default:
			return "", fmt.Errorf("the additional context %s is neither a directory nor an image", source)
		}
	}
	return hex.EncodeToString(hash.Sum(nil)), nil
}

func hashDirectory(hash io.Writer, dir, ignoreFile string) error {
	ignored, err := readIgnoreFile(ignoreFile)
	if err != nil {
		return err
	}
	if dir, err = filepath.EvalSymlinks(dir); err != nil {
		return err
	}
	return filepath.WalkDir(dir, func(path string, entry fs.DirEntry, walkErr error) error {
		name, err := filepath.Rel(dir, path)
		if err != nil || name == "." {
			return errors.Join(err, walkErr)
		}
		skip, err := ignored.MatchesOrParentMatches(name)
		switch {
		case err != nil:
			return err
		case skip && entry.IsDir() && (walkErr != nil || !ignored.Exclusions()):
			return filepath.SkipDir
		case skip:
			return nil
		case walkErr != nil:
			return walkErr
		}
		return hashEntry(hash, path, filepath.ToSlash(name), entry)
	})
}

func hashEntry(hash io.Writer, path, name string, entry fs.DirEntry) error {
	info, err := entry.Info()
	if err != nil {
		return err
	}
	// Whether the group may write depends on the umask of a checkout.
	fmt.Fprintf(hash, "%q %v\n", name, info.Mode()&^0o020)
	switch {
	case info.Mode().IsRegular():
		return hashFile(hash, path)
	case info.Mode()&fs.ModeSymlink != 0:
		target, err := os.Readlink(path)
		fmt.Fprintf(hash, "%q\n", target)
		return err
	}
	return nil
}

func hashFile(hash io.Writer, path string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	content := sha256.New()
	if _, err := io.Copy(content, file); err != nil {
		return err
	}
	_, err = hash.Write(content.Sum(nil))
	return err
}

func readIgnoreFile(path string) (*patternmatcher.PatternMatcher, error) {
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return patternmatcher.New(nil)
	} else if err != nil {
		return nil, err
	}
	defer file.Close()
	patterns, err := ignorefile.ReadAll(file)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return patternmatcher.New(patterns)
}
