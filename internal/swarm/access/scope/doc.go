// Package scope limits the clients of a manager to the grant of one user. Its clients deny every method that they
// do not implement, return only the user's objects, and have package access judge each spec in the form in which
// it is stored. The package knows nothing of HTTP.
package scope
