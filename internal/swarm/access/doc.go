// Package access decides what the roles of users allow: routes, fields of specs, and labels. Each table lists what
// is allowed, so that anything new is denied until it has a row. The package is PURE: package scope applies the
// decisions to the calls of a manager, and package userapi to the requests of clients.
package access
