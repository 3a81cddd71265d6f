package command

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/screen"
	"github.com/skep/skep/internal/docker/dockerhost"
)

// On a laptop, skep talks to the swarm while docker talks to the local engine. This file adapts a command's messages to that.

// endpointKey is the key of a command's *dockerhost.Endpoint in its context.
type endpointKey struct{}

// useEndpoint records the endpoint of a command for [Explain], and lets the docker commands in its output reach that endpoint.
func useEndpoint(cmd *cobra.Command, endpoint *dockerhost.Endpoint) {
	if ctx := cmd.Context(); ctx != nil {
		cmd.SetContext(context.WithValue(ctx, endpointKey{}, endpoint))
	}
	if endpoint.HasRivals {
		fmt.Fprintf(cmd.ErrOrStderr(), "skep: using %s\n", endpoint)
	}
	if flags := endpoint.MissingFlags(); len(flags) > 0 && printsOnlyMessages(cmd) {
		cmd.SetOut(screen.WithDockerFlags(cmd.OutOrStdout(), flags))
	}
}

// printsOnlyMessages reports whether a command may print advice, and never prints data such as logs or an archive.
func printsOnlyMessages(cmd *cobra.Command) bool {
	commands := []string{
		"deploy", "rollback", "history", "status", "ps", "start", "stop", "restart", "down", "drain", "doctor", "net doctor",
		"image copy", "volume ls", "volume move", "volume use", "volume failover", "volume give-up", "volume import",
		"snapshot setup", "snapshot create", "snapshot ls", "snapshot restore", "snapshot test",
	}
	isJSON, _ := cmd.Flags().GetBool("json") // false if the command lacks the flag
	_, path, _ := strings.Cut(cmd.CommandPath(), " ")
	return !isJSON && slices.Contains(commands, path)
}

// Explain returns the text of a command's error. The docker commands in it reach the API that skep uses, and it names the docker
// context if a wrong one may be the cause.
func Explain(cmd *cobra.Command, err error) string {
	text := err.Error()
	endpoint := endpointOf(cmd)
	if endpoint == nil {
		return text
	}
	mayBeWrongAPI := errdefs.IsUnavailable(err) || errdefs.IsNotFound(err) || client.IsErrConnectionFailed(err)
	if mayBeWrongAPI && endpoint.Context != "" && !strings.Contains(text, endpoint.String()) {
		text += fmt.Sprintf("\nThe command has used %s; --context chooses another", endpoint)
	}
	return screen.AddDockerFlags(text, endpoint.MissingFlags())
}

// endpointOf returns the endpoint that a command has used, or nil. A group of commands connects to nothing, but advises docker
// commands, so it gets the default endpoint.
func endpointOf(cmd *cobra.Command) *dockerhost.Endpoint {
	if cmd.HasSubCommands() {
		endpoint, _ := dockerhost.Find(dockerhost.Options{Getenv: os.Getenv, Socket: DaemonSocket}) // nil after an error
		return endpoint
	}
	if cmd.Context() == nil {
		return nil
	}
	endpoint, _ := cmd.Context().Value(endpointKey{}).(*dockerhost.Endpoint)
	return endpoint
}
