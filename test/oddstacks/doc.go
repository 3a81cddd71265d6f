// Package oddstacks runs every command that takes a stack against stacks that lack what most stacks have, on real engines.
package oddstacks
