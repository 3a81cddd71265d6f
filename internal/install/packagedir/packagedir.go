// Package packagedir finds skep's packages in a directory that make packages has written, or in that of a release.
package packagedir

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"golang.org/x/mod/semver"

	"github.com/skep/skep/internal/lib/words"
)

// Set contains the packages of one version.
type Set struct {
	Dir     string
	Version Version
	// Files has the path of each package.
	Files map[Kind]string
}

// Kind says on which machines a package can be installed.
type Kind struct {
	Format Format
	// Arch is the architecture in the format's own terms, such as amd64 for deb and x86_64 for rpm.
	Arch string
}

// Format is the format of a package, and the extension of its file.
type Format string

// The formats.
const (
	Deb Format = "deb"
	RPM Format = "rpm"
)

// Version is the version of a package: that of a release, such as 1.2.0, or that of a commit before this release, such as
// 1.2.0~20270105062013.21d07e2c.
type Version string

// Compare orders two versions as dpkg and rpm order skep's.
func (v Version) Compare(other Version) int {
	release, commit, _ := strings.Cut(string(v), "~")
	otherRelease, otherCommit, _ := strings.Cut(string(other), "~")
	const afterAllCommits = "release" // a commit begins with the digits of its time
	return cmp.Or(
		semver.Compare("v"+release, "v"+otherRelease),
		strings.Compare(cmp.Or(commit, afterAllCommits), cmp.Or(otherCommit, afterAllCommits)),
	)
}

// The groups of these patterns are the version, the architecture and the format.
var (
	debName = regexp.MustCompile(`^skep_(\d[\w.~]*)_([a-z0-9]+)\.(deb)$`)
	rpmName = regexp.MustCompile(`^skep-(\d[\w.~]*)-\d+\.(\w+)\.(rpm)$`)
)

// Find returns the packages in the first of the directories that has any.
func Find(dirs ...string) (*Set, error) {
	for _, dir := range dirs {
		set, err := read(dir)
		if err != nil {
			return nil, err
		}
		if len(set.Files) > 0 {
			return set, nil
		}
	}
	return nil, fmt.Errorf("found no package of skep in %s; build them with make packages, and name their directory with --packages",
		words.List(dirs))
}

func read(dir string) (*Set, error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the directory of the packages: %w", err)
	}
	set := &Set{Dir: dir, Files: map[Kind]string{}}
	for _, entry := range entries {
		match := debName.FindStringSubmatch(entry.Name())
		if match == nil {
			match = rpmName.FindStringSubmatch(entry.Name())
		}
		if match == nil {
			continue
		}
		version := Version(match[1])
		if set.Version != "" && set.Version != version {
			return nil, fmt.Errorf("%s has the packages of both %s and %s; keep only those that you want to install",
				dir, set.Version, version)
		}
		set.Version = version
		set.Files[Kind{Format: Format(match[3]), Arch: match[2]}] = filepath.Join(dir, entry.Name())
	}
	return set, nil
}
