// Package ipam allocates subnets from a Space and addresses from a Pool. Both allocate in a circle,
// so that a released one is reused last. It is PURE.
package ipam
