// Package stackdata reads the data of stacks from the store, and says of each item whether it can be read, replaced and deleted.
// The package is PURE.
package stackdata
