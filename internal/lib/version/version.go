// Package version reports the version of skep, and the commit that it was built from.
package version

import (
	"runtime/debug"
	"time"

	"golang.org/x/mod/module"
)

// Version is skep's own version, as `skep version` and the API report it. Raise it after each release.
const Version = "0.6.0"

// Commit returns the Git revision that the program was built from: all of it if it was built in
// a checkout, its beginning if it was installed by the go command, and "unknown" if the build
// recorded none.
func Commit() string {
	commit, _ := built(debug.ReadBuildInfo())
	return commit
}

// BuildTime returns the time of that revision in RFC 3339, or "" if it is unknown.
func BuildTime() string {
	_, at := built(debug.ReadBuildInfo())
	return at
}

func built(info *debug.BuildInfo, ok bool) (commit, at string) {
	commit = "unknown"
	if !ok {
		return commit, ""
	}
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			commit = s.Value
		case "vcs.time":
			at = s.Value
		}
	}
	if at != "" || !module.IsPseudoVersion(info.Main.Version) {
		return commit, at
	}
	// go install github.com/skep/skep/cmd/skep@main
	if revision, err := module.PseudoVersionRev(info.Main.Version); err == nil {
		commit = revision
	}
	if when, err := module.PseudoVersionTime(info.Main.Version); err == nil {
		at = when.Format(time.RFC3339)
	}
	return commit, at
}
