// Package apifilter implements the `filters` query parameter of the Docker Engine API: it parses
// both formats, matches like dockerd, and encodes filters for requests to engines.
//
// Each route defines which keys it allows and what they are compared with. Errors have the class
// [errdefs.ErrInvalidArgument] and the text of dockerd's errors.
package apifilter
