package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/skep/skep/internal/lib/version"
)

// The docker command runs a program named docker-skep as the plugin docker skep. It first asks for its metadata.
// Then it passes all of its own arguments, and names itself in a variable.
const (
	pluginMetadata = "docker-cli-plugin-metadata"
	pluginVariable = "DOCKER_CLI_PLUGIN_ORIGINAL_CLI_COMMAND"
)

func writePluginMetadata(out io.Writer) error {
	return json.NewEncoder(out).Encode(map[string]string{
		"SchemaVersion": "0.1.0", "Vendor": "skep", "Version": version.Version,
		"ShortDescription": "Deploy Compose files to a swarm, and more",
	})
}

// fromDocker returns skep's own arguments, if docker has run it as a plugin. It turns the flags of docker that select
// the API into the variables of the same meaning, which docker also reads in a build.
func fromDocker(args []string) ([]string, error) {
	if os.Getenv(pluginVariable) == "" || !slices.Contains(args, "skep") {
		return args, nil
	}
	flags := pflag.NewFlagSet("docker", pflag.ContinueOnError)
	flags.SetInterspersed(false)
	flags.Usage = func() {}
	host, context := flags.StringP("host", "H", "", ""), flags.StringP("context", "c", "", "")
	config := flags.String("config", "", "")
	flags.StringP("log-level", "l", "", "")
	flags.BoolP("debug", "D", false, "")
	if err := flags.Parse(args); err != nil {
		return nil, fmt.Errorf("docker skep: %w; for TLS, use a context or $DOCKER_CERT_PATH", err)
	}
	if flags.Arg(0) != "skep" {
		return args, nil
	}
	for _, name := range []string{"host", "context", "config"} {
		if flag := flags.Lookup(name); flag.Changed && strings.TrimSpace(flag.Value.String()) == "" {
			return nil, fmt.Errorf("docker skep: --%s has an empty value", name)
		}
	}
	settings := map[string]string{}
	if *host != "" || *context != "" {
		settings = map[string]string{"DOCKER_HOST": *host, "DOCKER_CONTEXT": *context}
	}
	if *config != "" {
		settings["DOCKER_CONFIG"] = *config
	}
	for name, value := range settings {
		if err := os.Setenv(name, value); err != nil {
			return nil, err
		}
	}
	return flags.Args()[1:], nil
}
