package file

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/skep/skep/internal/lib/textfile"
	"github.com/skep/skep/internal/standalone/discovery"
)

const (
	// maxSize is the maximum size of a file in bytes.
	maxSize = 1 << 20
	// maxReported is the maximum number of invalid lines that an error describes.
	maxReported = 10
)

// list is the content of a file.
type list struct {
	entries discovery.Entries
	empty   bool // the file does not even contain a comment
}

// read returns the valid lines, an error about the invalid ones, and an error if the file cannot be
// read.
func read(path string) (l list, bad, err error) {
	text, err := readText(path)
	if err != nil {
		// The caller adds the path.
		if pathErr := (*fs.PathError)(nil); errors.As(err, &pathErr) {
			err = pathErr.Err
		}
		return list{}, nil, err
	}
	entries, bad := parse(text)
	return list{entries: entries, empty: len(bytes.TrimSpace(text)) == 0}, bad, nil
}

func readText(path string) ([]byte, error) {
	// Opening a named pipe would block until there is a writer.
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, errors.New("not a regular file")
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return textfile.Read(f, maxSize)
}

// parse reads one address or range per line. A # starts a comment.
func parse(text []byte) (entries discovery.Entries, bad error) {
	var (
		b        discovery.Builder
		problems []string
		more     int
		number   int
	)
	// Files that were joined with cat have a byte-order mark at the start of each part.
	lines := strings.NewReplacer("\r\n", "\n", "\r", "\n", "\ufeff", "").Replace(string(text))
	for line := range strings.Lines(lines) {
		number++
		line, _, _ = strings.Cut(line, "#")
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		if err := b.Add(line); err == nil {
			continue
		} else if len(problems) < maxReported {
			problems = append(problems, fmt.Sprintf("line %d: %v", number, err))
		} else {
			more++
		}
	}
	if more > 0 {
		problems = append(problems, fmt.Sprintf("and %d more lines", more))
	}
	if len(problems) > 0 {
		bad = errors.New(strings.Join(problems, "; "))
	}
	return b.Entries(), bad
}
