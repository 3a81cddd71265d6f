package projectpath

import (
	"cmp"
	"path"
	"strings"
)

// Key is a path of a project in a form that is the same on each machine: clean, with slashes, and relative to the
// project's directory or beginning with [Home].
type Key string

// Home is the home directory of the user.
const Home Key = "~"

// String returns the path as people write it in a Compose file.
func (k Key) String() string {
	if rest, ok := k.In("."); ok && rest != "" {
		return "./" + rest
	}
	return string(k)
}

// Join returns the key of a name below k.
func (k Key) Join(name string) Key { return Key(path.Join(string(k), name)) }

// In returns the rest of k below outer, which is "" for outer itself. ok is false if k is not in outer.
func (k Key) In(outer Key) (rest string, ok bool) {
	if k == outer {
		return "", true
	}
	rest, ok = strings.CutPrefix(string(k), string(outer)+"/")
	if outer == "." {
		ok = !strings.HasPrefix(rest+"/", "~/")
	}
	return rest, ok && !strings.HasPrefix(rest+"/", "../")
}

// Contains reports whether inner is k or a path in it.
func (k Key) Contains(inner Key) bool {
	_, ok := inner.In(k)
	return ok
}

// MayBe reports whether k means an absolute path in some directory of a project.
func (k Key) MayBe(absolute string) bool {
	end := path.Clean("/" + strings.TrimPrefix(string(k), string(Home)))
	return path.IsAbs(absolute) && (end == "/" || strings.HasSuffix(path.Clean(absolute), end))
}

// Compare sorts each path before those in it.
func Compare(a, b Key) int { return cmp.Compare(a.String(), b.String()) }
