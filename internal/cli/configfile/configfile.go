// Package configfile reads the flags of a command from a JSON file.
package configfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/skep/skep/internal/lib/textfile"
)

// maxSize is the maximum size of a --config file in bytes.
const maxSize = 1 << 20

// setting is the value of a flag in a configuration file, or several values for a flag that can
// be repeated.
type setting struct {
	name   string
	list   bool
	values []string
}

// Read sets the flags of a command from its --config file and returns the arguments of
// the command, because the file may contain the discovery URL, too. A flag that is set in both
// the file and the command line is an error, so that nothing depends on precedence.
func Read(cmd *cobra.Command, path string, args []string) ([]string, error) {
	if path == "" {
		if cmd.Flags().Changed("config") {
			return nil, errors.New("--config needs a file name")
		}
		return args, nil
	}
	text, err := readText(path)
	if err != nil {
		return nil, fmt.Errorf("read --config: %w", err)
	}
	settings, err := parseSettings(text)
	if err == nil {
		args, err = apply(cmd.Flags(), settings, args)
	}
	if err != nil {
		return nil, fmt.Errorf("--config %s: %w", path, err)
	}
	return args, nil
}

func readText(path string) ([]byte, error) {
	opened, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer opened.Close()
	text, err := textfile.Read(opened, maxSize)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return text, nil
}

// parseSettings parses a JSON object whose values are strings, numbers, booleans, or lists of
// these. It preserves the order of the file.
func parseSettings(text []byte) ([]setting, error) {
	dec := json.NewDecoder(bytes.NewReader(text))
	dec.UseNumber()
	if t, err := dec.Token(); err != nil || t != json.Delim('{') {
		return nil, fmt.Errorf("it should be a JSON object of flags and their values%s", errorSuffix(err))
	}
	var settings []setting
	seen := map[string]bool{}
	for dec.More() {
		key, err := dec.Token()
		if err != nil {
			return nil, fmt.Errorf("no JSON: %w", err)
		}
		name, _ := key.(string) // JSON keys are always strings
		if seen[name] {
			return nil, fmt.Errorf("%q is there twice", name)
		}
		seen[name] = true
		s := setting{name: name}
		var value any
		if err := dec.Decode(&value); err != nil {
			return nil, fmt.Errorf("%q: no JSON: %w", name, err)
		}
		if err := s.take(value); err != nil {
			return nil, err
		}
		settings = append(settings, s)
	}
	if _, err := dec.Token(); err != nil {
		return nil, fmt.Errorf("no JSON: %w", err)
	}
	if _, err := dec.Token(); err != io.EOF {
		return nil, errors.New("there is something behind the JSON object")
	}
	return settings, nil
}

func errorSuffix(err error) string {
	if err == nil {
		return ""
	}
	return ": " + err.Error()
}

func (s *setting) take(value any) error {
	list, isList := value.([]any)
	if !isList {
		list = []any{value}
	}
	s.list = isList
	for _, v := range list {
		switch v := v.(type) {
		case string:
			s.values = append(s.values, v)
		case json.Number:
			s.values = append(s.values, v.String())
		case bool:
			s.values = append(s.values, fmt.Sprint(v))
		default:
			return fmt.Errorf("%q should be a text, a number, a boolean, or a list of those", s.name)
		}
	}
	return nil
}

// apply sets flags from the settings, unless one of them is invalid.
func apply(flags *pflag.FlagSet, settings []setting, args []string) ([]string, error) {
	var unknown, both []string
	for _, s := range settings {
		flag := flags.Lookup(s.name)
		switch {
		case s.name == "discovery":
			if len(args) > 0 {
				both = append(both, s.name)
			}
		case flag == nil || s.name == "config" || s.name == "help":
			unknown = append(unknown, fmt.Sprintf("%q", s.name))
		case isSet(flags, flag):
			both = append(both, s.name)
		}
	}
	if len(unknown) > 0 {
		return nil, fmt.Errorf("there is no flag %s; the keys are the names of flags, as 'skep manage --help' shows them", strings.Join(unknown, ", "))
	}
	if len(both) > 0 {
		return nil, fmt.Errorf("given both as a flag and in the file, where only one can count: %s", strings.Join(both, ", "))
	}
	for _, s := range settings {
		if s.name == "discovery" {
			if s.list {
				return nil, errors.New(`"discovery" takes one value, not a list`)
			}
			args = s.values
			continue
		}
		if err := set(flags, s); err != nil {
			return nil, err
		}
	}
	return args, nil
}

// isSet reports whether a flag was set on the command line under any of its names.
func isSet(flags *pflag.FlagSet, flag *pflag.Flag) bool {
	found := false
	flags.Visit(func(f *pflag.Flag) { found = found || f.Value == flag.Value })
	return found
}

func set(flags *pflag.FlagSet, s setting) error {
	if _, repeats := flags.Lookup(s.name).Value.(pflag.SliceValue); s.list && !repeats {
		return fmt.Errorf("%q takes one value, not a list", s.name)
	}
	for _, value := range s.values {
		if err := flags.Set(s.name, value); err != nil {
			return fmt.Errorf("%q: %w", s.name, err)
		}
	}
	return nil
}
