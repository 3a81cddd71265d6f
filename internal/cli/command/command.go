// Package command has what the groups of commands share: flags, the connection to the API, questions to the user,
// and exit statuses.
package command

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/lib/textfile"
)

const (
	// DefaultDaemonHost differs from the engine's own socket, which the engine keeps.
	DefaultDaemonHost = "unix://" + DaemonSocket
	// DaemonSocket is the path in DefaultDaemonHost.
	DaemonSocket = "/run/skep.sock"
	// ControlSocket is the name of a manager's control socket in its state directory.
	ControlSocket = "control.sock"
)

// DefaultStateDir may be unusable, so that unprivileged users can try out a manager. A directory
// set by --state-dir must be usable.
const DefaultStateDir = "/var/lib/skep"

// ExperimentalFlag is a flag of all commands for compatibility with standalone Swarm. Only
// manage and daemon use it.
const ExperimentalFlag = "experimental"

// ExitError ends the program with status Code without printing a message. The command has
// already printed it.
type ExitError struct {
	Code int
	// Cause is the error that was printed. It may be nil.
	Cause error
}

func (e ExitError) Error() string { return fmt.Sprintf("exit status %d", e.Code) }
func (e ExitError) Unwrap() error { return e.Cause }

// UsageError is a mistake in the arguments or flags of a command. The usage line is printed after it.
type UsageError struct{ error }

// Usagef is like fmt.Errorf, and returns a [UsageError].
func Usagef(format string, args ...any) error { return UsageError{fmt.Errorf(format, args...)} }

// PrintJSON prints a value as indented JSON.
func PrintJSON(cmd *cobra.Command, value any) error {
	encoder := json.NewEncoder(cmd.OutOrStdout())
	encoder.SetIndent("", "  ")
	return encoder.Encode(value)
}

// NonNil returns a list that JSON shows as [] if it is empty, and never as null.
func NonNil[T any](list []T) []T { return append([]T{}, list...) }

// maxSecret is the maximum size in bytes of a file that contains a single line.
const maxSecret = 4 << 10

// Secret returns a secret from its flag, its file, or the environment, in this order.
func Secret(flag, value, path, env string) (string, error) {
	switch {
	case value != "" && path != "":
		return "", Usagef("%s and %s-file are mutually exclusive", flag, flag)
	case value != "":
		return value, nil
	case path == "":
		return strings.TrimSpace(env), nil
	}
	opened, err := os.Open(path)
	if err != nil {
		return "", fmt.Errorf("read %s-file: %w", flag, err)
	}
	defer opened.Close()
	text, err := textfile.Read(opened, maxSecret)
	if err != nil {
		return "", fmt.Errorf("read %s-file, which should hold one line: %w", flag, err)
	}
	line := strings.TrimSpace(string(text))
	if line == "" {
		return "", fmt.Errorf("%s-file %s should hold one line", flag, path)
	}
	return line, nil
}

// FirstEnv returns the value of the first environment variable that is not empty, or "".
func FirstEnv(getenv func(string) string, names ...string) string {
	for _, name := range names {
		if value := getenv(name); value != "" {
			return value
		}
	}
	return ""
}
