// Package advice says what a user can do about data that tasks cannot get, or that is spread over several nodes. The package
// is PURE.
package advice
