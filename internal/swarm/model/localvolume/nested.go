package localvolume

import "strings"

// IsInside reports whether a path is below a directory. Such data is copied only as a part of that directory.
func IsInside(name, dir string) bool { return strings.HasPrefix(name, dir+"/") }

// Outermost returns the outermost of some names that contains name, or else name itself.
func Outermost(names []string, name string) string {
	for _, other := range names {
		if IsInside(name, other) {
			name = other
		}
	}
	return name
}

// ElsewhereError is the path of data that a copy of the directory around it would leave behind.
type ElsewhereError string

func (e ElsewhereError) Error() string {
	return string(e) + " leads through a link out of the directory that it is copied with; mount the link's target instead"
}
