package archive

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// An export is a PAX archive. Its first and last entry are the directory "./", each with a comment, which other
// programs ignore. The first has exportComment and the names of the volumes in JSON. The last has sumComment and the
// XXH64 of all bytes up to the end of the previous entry, without its padding.
//
// If it has data of a stack, the second entry is "./" too, with anonymousComment and Contents.Anonymous in JSON.
//
// A file with large holes has only its data; see package sparsetar.
const (
	commentRecord    = "comment"
	exportComment    = "skep export 1 "
	anonymousComment = "skep anonymous "
	sumComment       = "skep checksum "
)

func checksumComment(sum *xxhash.Digest) string {
	return fmt.Sprintf("%s%016x", sumComment, sum.Sum64())
}

// maxContents is the most bytes that ReadContents keeps in memory.
const maxContents = 4 << 20

// Contents is what an export says about itself. It is not trusted.
type Contents struct {
	Names []string
	// Anonymous has the names of the anonymous volumes, by volumestatus.StackVolume.Mount. It also has all data of a
	// stack by its Keys, which stored archives may lack.
	Anonymous map[string]string
}

// ReadContents reads the beginning of an archive, and returns a reader that has the whole archive again. The contents
// have no names if the archive is no export.
func ReadContents(r io.Reader) (c Contents, whole io.Reader) {
	var start bytes.Buffer
	if plain, err := decompress(io.TeeReader(io.LimitReader(r, maxContents), &start)); err == nil {
		entries := tar.NewReader(plain)
		readComment(entries, exportComment, &c.Names)
		readComment(entries, anonymousComment, &c.Anonymous)
	}
	delete(c.Anonymous, "") // it would match all named volumes
	return c, io.MultiReader(&start, r)
}

// readComment decodes the JSON that follows a prefix in the comment of the next entry, if there is any.
func readComment(entries *tar.Reader, prefix string, value any) {
	if h, err := entries.Next(); err == nil {
		_ = json.Unmarshal([]byte(strings.TrimPrefix(h.PAXRecords[commentRecord], prefix)), value) // Import finds damage
	}
}

func decompress(r io.Reader) (io.Reader, error) {
	buffered := bufio.NewReaderSize(r, 256<<10)
	if start, _ := buffered.Peek(2); string(start) == "\x1f\x8b" {
		return gzip.NewReader(buffered)
	}
	return buffered, nil
}
