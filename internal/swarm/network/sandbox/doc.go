// Package sandbox works inside the network namespace of a container: it opens connections there, and sets its fence.
package sandbox
