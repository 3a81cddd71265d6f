// Package backup implements the format of backup files: encrypted and authenticated in chunks, so
// that they can be written and read as a stream, and truncated or recombined files are detected. It
// is independent of the content. An [Archive] keeps the last of these files in a directory.
package backup
