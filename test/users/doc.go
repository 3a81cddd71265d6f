// Package users holds end-to-end tests of how managers authenticate users: certificates with the stock docker command
// line, local accounts, and their removal. What the roles allow is not tested here.
package users
