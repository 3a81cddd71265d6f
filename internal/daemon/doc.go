// Package daemon wires the components of `skep manage` (manage.go) and of `skep daemon` (daemon.go),
// and runs them. Both serve their API through package apiserver. Logic belongs in the components.
package daemon
