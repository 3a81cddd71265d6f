package sparsetar

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"maps"
	"strconv"
)

// Writer is like tar.Writer, but the content of a file has only its [Extents].
type Writer struct {
	*tar.Writer
	archive io.Writer
	// target gets the output of Writer. It is archive, except while the header of a file with holes is written.
	target *redirect
	// sparseFiles counts the files with holes.
	sparseFiles int
}

type redirect struct{ io.Writer }

// NewWriter returns a Writer.
func NewWriter(archive io.Writer) *Writer {
	target := &redirect{archive}
	return &Writer{Writer: tar.NewWriter(target), archive: archive, target: target}
}

// WriteHeader begins an entry.
func (w *Writer) WriteHeader(h *tar.Header) error {
	if !isSparse(h) {
		return w.Writer.WriteHeader(h)
	}
	if err := w.Flush(); err != nil {
		return err
	}
	// A program that does not know the format gets a name that nobody takes for the real file.
	w.sparseFiles++
	stored := *h
	stored.Name = "./GNUSparseFile.0/" + strconv.Itoa(w.sparseFiles)
	stored.Size = storedSize(h)
	stored.Format = tar.FormatPAX
	stored.PAXRecords = maps.Clone(h.PAXRecords) // package tar leaves out those about holes
	stored.PAXRecords["comment"] = "sparse"      // so it always writes an extended header

	var blocks bytes.Buffer
	w.target.Writer = &blocks
	err := w.Writer.WriteHeader(&stored)
	w.target.Writer = w.archive
	if err != nil {
		return err
	}
	// GNU tar needs the number of extents before their list.
	records := record("size", strconv.FormatInt(h.Size, 10)) + record("numblocks", strconv.Itoa(len(Extents(h)))) +
		record("name", h.Name) + record("map", h.PAXRecords[mapRecord])
	_, err = w.archive.Write(withRecords(blocks.Bytes(), records))
	return err
}

// record returns a PAX record about holes. It begins with its own length.
func record(key, value string) string {
	rest := " " + recordPrefix + key + "=" + value + "\n"
	length := len(rest)
	for length != len(rest)+len(strconv.Itoa(length)) {
		length++
	}
	return strconv.Itoa(length) + rest
}

// The offsets of two fields in the block of a header.
const (
	sizeField     = 124
	checksumField = 148
)

// withRecords adds records to the blocks that begin an entry: the block of its extended header, its records, and its own block.
func withRecords(blocks []byte, records string) []byte {
	last := len(blocks) - blockSize
	records += string(bytes.TrimRight(blocks[blockSize:last], "\x00"))
	size := int64(len(records))

	first := bytes.Clone(blocks[:blockSize])
	copy(first[sizeField:], fmt.Sprintf("%011o", size))
	copy(first[checksumField:], "        ")
	checksum := 0
	for _, b := range first {
		checksum += int(b)
	}
	copy(first[checksumField:], fmt.Sprintf("%06o\x00", checksum))
	return bytes.Join([][]byte{first, []byte(records), make([]byte, padding(size)), blocks[last:]}, nil)
}
