package randomid_test

import (
	"regexp"
	"testing"

	"github.com/skep/skep/internal/lib/randomid"
)

func TestNew_returnsUniqueIDsOfTheExpectedForm(t *testing.T) {
	form := regexp.MustCompile(`^[0-9a-z]{25}$`)
	seen := map[string]bool{}
	for range 1000 {
		id := randomid.New()
		if !form.MatchString(id) || seen[id] {
			t.Fatalf("the ID %q is invalid or not unique", id)
		}
		seen[id] = true
	}
}
