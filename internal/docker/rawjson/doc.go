// Package rawjson edits JSON without losing unknown fields.
//
// skep is a proxy between clients and engines that may both be newer. When it changes a body,
// unknown fields must be kept, and numbers must keep their format. An [Object] therefore stores its
// members as raw bytes, in order; only members that are set are encoded again.
//
// The second reason is security: what skep authorizes must be what the engine executes.
// encoding/json, which engines use, matches field names case-insensitively and merges duplicates, so
// `{"Image":"a","image":"b"}` means "b". [ParseObject] rejects such objects. This rule applies to
// objects with fixed fields. An object with user-defined keys (labels, endpoint names) may contain
// both "a" and "A": decode it into a Go map instead.
//
// The package is independent of Docker's API and does no I/O.
package rawjson
