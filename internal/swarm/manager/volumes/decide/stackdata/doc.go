// Package stackdata lists the data of a stack, and says of each item whether it can be read and replaced. The package is PURE.
package stackdata
