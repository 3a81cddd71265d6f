package standalonecmd

import (
	"fmt"
	"strings"

	"github.com/skep/skep/internal/cli/command"
)

// discoveryArg returns the discovery URL of a command from its only argument or, without
// arguments, from the environment.
func discoveryArg(verb string, args []string, getenv func(string) string) (string, error) {
	required := fmt.Sprintf("discovery required to %s a cluster. See 'skep %s --help'.", verb, verb)
	switch len(args) {
	case 0:
		if url := command.FirstEnv(getenv, "SKEP_DISCOVERY", "SWARM_DISCOVERY"); url != "" {
			return url, nil
		}
		return "", command.Usagef("%s", required)
	case 1:
		if args[0] == "" {
			return "", command.Usagef("%s", required)
		}
		return args[0], nil
	default:
		return "", command.Usagef("%s It takes one argument, not %d.", required, len(args))
	}
}

// parseOpts parses the values of a repeatable key=value flag. The last value of a key wins. Flag
// is the name of the flag including the dashes.
func parseOpts(flag string, kvs []string) (map[string]string, error) {
	opts := make(map[string]string, len(kvs))
	for _, kv := range kvs {
		key, value, found := strings.Cut(kv, "=")
		if !found || key == "" {
			return nil, command.Usagef("%s must contain key=value strings", flag)
		}
		opts[key] = value
	}
	return opts, nil
}

// sentenceError is an error message with a capital letter and a full stop. It keeps the wording
// of standalone Swarm, which scripts may match.
type sentenceError string

func (e sentenceError) Error() string { return string(e) }
