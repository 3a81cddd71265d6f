// Package access holds end-to-end tests of what the roles of users allow: each known way to root, or to the data of
// other stacks, is refused and changes nothing, and the stock command line works within a grant.
package access
