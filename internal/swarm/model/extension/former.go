package extension

import "strings"

const (
	idLength = 25
	// maxFormerName leaves room for a dot and an ID in a name of 64 characters.
	maxFormerName = 64 - 1 - idLength
)

// FormerName returns the name of the object with this ID that keeps a former content of a config or secret.
func FormerName(original, id string) string {
	return original[:min(len(original), maxFormerName)] + "." + id
}

// IsFormerName reports whether a name has the form of a former content of the config or secret original.
func IsFormerName(name, original string) bool {
	id, ok := strings.CutPrefix(name, FormerName(original, ""))
	return ok && len(id) == idLength
}
