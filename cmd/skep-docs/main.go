// Command skep-docs writes the reference of skep's command line from the commands themselves, and that of
// its labels from their table.
//
//	skep-docs          writes docs/reference/commands.md to the standard output
//	skep-docs labels   writes docs/reference/labels.md to the standard output
//	skep-docs compose  writes docs/reference/compose-keys.md to the standard output
//	skep-docs man DIR  writes manual pages into a directory
package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
	"github.com/spf13/pflag"

	"github.com/skep/skep/internal/cli"
	clicommand "github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/lib/version"
)

const intro = `# Commands

Made from the commands by ` + "`make docs`" + `. A flag of the form ` + "`--flag VALUE`" + ` may also be written ` + "`-flag VALUE`, `-flag=VALUE` or `--flag=VALUE`" + `.
Flags of ` + "`skep manage` and `skep daemon`" + ` can stand in a [configuration file](configuration.md).

For each command with the flag ` + "`--context`" + `: ` + clicommand.APIHelp + "\n"

// variables are the environment variables that skep reads.
var variables = []struct{ name, use string }{
	{"SKEP_HOST", "addresses on which `skep manage` and `skep daemon` listen, separated by commas; `SWARM_HOST` is read by `skep manage` too"},
	{"SKEP_DISCOVERY", "where `skep manage`, `join` and `list` find engines, if the command line does not say it; also `SWARM_DISCOVERY`"},
	{"SKEP_ADVERTISE", "the address that `skep join` announces; also `SWARM_ADVERTISE`"},
	{"SKEP_HUB", "the URL of the `skep hub` that keeps tokens"},
	{"SKEP_JOIN_TOKEN", "the token with which `skep daemon --join` joins"},
	{"SKEP_UNLOCK_KEY", "the key that unlocks a locked manager's state"},
	{"SKEP_RUN_HERE", "`true` is like `skep daemon --run-here`"},
	{"SKEP_BACKUP_KEY", "the key of backups"},
	{"SKEP_LAB_DIR", "the directory of `skep lab`"},
	{"SKEP_LAB_ENGINES", "the lab's engines, separated by commas, as `skep lab env` prints them"},
	{"SKEP_LAB_DISCOVERY", "the same as a URL for `skep manage`"},
	{"DOCKERD", "the Docker Engine that `skep lab up` starts"},
	{"SKEP_UI_PASSWORD", "the password of the page of `skep ui`"},
	{"DOCKER_HOST", "the skep or engine that client commands, such as `skep deploy` and `skep doctor`, connect to"},
	{"DOCKER_CONTEXT", "the docker context that they use, without `DOCKER_HOST`"},
	{"DOCKER_CONFIG", "the directory of docker's configuration, for them; `~/.docker` without it"},
	{"DOCKER_TLS_VERIFY", "any value: they use TLS"},
	{"DOCKER_CERT_PATH", "the directory of their `ca.pem`, `cert.pem` and `key.pem`"},
	{"DOCKER_SERVICE_PREFER_OFFLINE_IMAGE", "`1`: services run the image that a node has, without asking the registry for a newer one (`skep daemon`)"},
	{"COMPOSE_DISABLE_ENV_FILE", "if true, a project's `.env` is not read"},
	{"COMPOSE_ENV_FILES", "its files with variables, without `--env-file`"},
	{"COMPOSE_FILE", "its Compose files, without `-f`"},
	{"COMPOSE_PROFILES", "its profiles, without `--profile`"},
	{"COMPOSE_PROJECT_NAME", "the name of its stack, if the command has none"},
	{"RESTIC_PASSWORD_FILE", "the file with the password of a repository for `skep snapshot`, without `--password-file`"},
	{"RESTIC_PASSWORD", "that password, without a file"},
	{"NO_COLOR", "any value: `skep logs` shows no colours"},
	{"DEBUG", "`true`: the same as `--debug`"},
	{"TMPDIR", "the directory for images and build contexts on their way; `/var/tmp` without it"},
}

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "skep-docs:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	switch {
	case len(args) == 0:
		var page bytes.Buffer
		if err := write(&page, cli.Command()); err != nil {
			return err
		}
		_, err := page.WriteTo(os.Stdout)
		return err
	case len(args) == 1 && args[0] == "labels":
		return writeLabels(os.Stdout)
	case len(args) == 1 && args[0] == "compose":
		return writeComposeKeys(os.Stdout)
	case len(args) == 2 && args[0] == "man":
		root := cli.Command()
		root.DisableAutoGenTag = true // its date would make each build different
		return doc.GenManTree(root, &doc.GenManHeader{Section: "8", Source: "skep " + version.Version, Manual: "skep"}, args[1])
	}
	return errors.New("usage: skep-docs [labels | compose | man DIRECTORY]")
}

func write(w io.Writer, root *cobra.Command) error {
	fmt.Fprint(w, intro+"\n")
	var flags strings.Builder
	for _, command := range commands(root) {
		writeCommand(w, command)
		flags.WriteString(command.UsageString() + command.Long)
	}
	fmt.Fprint(w, "## Environment variables\n\n| variable | what it is |\n|---|---|\n")
	known := map[string]bool{}
	for _, v := range variables {
		fmt.Fprintf(w, "| `%s` | %s |\n", v.name, v.use)
		known[v.name] = true
	}
	for _, found := range regexp.MustCompile(`\$([A-Z][A-Z_]+)`).FindAllStringSubmatch(flags.String(), -1) {
		if !known[found[1]] && !strings.HasPrefix(found[1], "SWARM_") {
			return fmt.Errorf("the help of a command speaks of $%s, which is missing in the table of variables", found[1])
		}
	}
	return nil
}

// commands returns the commands that do something, without those of cobra.
func commands(of *cobra.Command) []*cobra.Command {
	var all []*cobra.Command
	for _, command := range of.Commands() {
		if command.Hidden || command.Name() == "help" || command.Name() == "completion" {
			continue
		}
		all = append(append(all, command), commands(command)...)
	}
	return all
}

func writeCommand(w io.Writer, command *cobra.Command) {
	about := strings.ReplaceAll(command.Long, "\n\n"+clicommand.APIHelp, "") // the introduction has that paragraph
	if about == "" {
		about = command.Short + "."
	}
	fmt.Fprintf(w, "## %s\n\n%s\n\n```\n%s\n```\n\n", command.CommandPath(), escape(about), command.UseLine())
	if command.HasExample() {
		fmt.Fprintf(w, "Examples:\n\n```sh\n%s\n```\n\n", regexp.MustCompile(`(?m)^  `).ReplaceAllString(command.Example, ""))
	}
	heading := "| flag | what it does |\n|---|---|\n"
	command.NonInheritedFlags().VisitAll(func(f *pflag.Flag) {
		if f.Hidden || f.Name == "help" {
			return
		}
		value, use := pflag.UnquoteUsage(f)
		name := "--" + f.Name
		if f.Shorthand != "" {
			name = "-" + f.Shorthand + ", " + name
		}
		if value != "" {
			name += " " + value
		}
		if f.DefValue != "" && f.DefValue != "false" && f.DefValue != "[]" && f.DefValue != "0" && f.DefValue != "0s" && !strings.Contains(use, "default") {
			use += " (default `" + f.DefValue + "`)"
		}
		fmt.Fprintf(w, "%s| `%s` | %s |\n", heading, name, escape(use))
		heading = ""
	})
	if heading == "" {
		fmt.Fprintln(w)
	}
}

// escape keeps Markdown from reading text as markup. Indented lines stay a table of their own.
func escape(text string) string {
	return strings.NewReplacer("|", `\|`, "<", `\<`, "*", `\*`, "\n  ", "\n    ").Replace(text)
}
