package textfile_test

import (
	"strings"
	"testing"

	"github.com/skep/skep/internal/lib/textfile"
)

func TestRead(t *testing.T) {
	for name, tc := range map[string]struct{ text, want string }{
		"without a mark":       {"a\r\nb", "a\r\nb"},
		"no Unicode":           {"a\xe4", "a\xe4"},
		"UTF-8":                {"\xef\xbb\xbfa\r\nä", "a\r\nä"},
		"UTF-16 little endian": {"\xff\xfea\x00\r\x00\n\x00\xe4\x00", "a\r\nä"},
		"UTF-16 big endian":    {"\xfe\xff\x00a\x00\r\x00\n\x00\xe4", "a\r\nä"},
		"nothing":              {"", ""},
	} {
		if got, err := textfile.Read(strings.NewReader(tc.text), 16); err != nil || string(got) != tc.want {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
	if _, err := textfile.Read(strings.NewReader("12345"), 4); err == nil || !strings.Contains(err.Error(), "larger than 4 bytes") {
		t.Errorf("a file larger than the limit: got error %v", err)
	}
}
