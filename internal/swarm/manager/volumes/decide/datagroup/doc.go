// Package datagroup decides which data belongs together, and which nodes can take it. The package is PURE.
package datagroup
