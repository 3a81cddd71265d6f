package flagsyntax

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// mayBeEmpty is the annotation that AllowEmpty sets.
const mayBeEmpty = "may-be-empty"

const unsetHint = "if it comes from a variable, set that"

// AllowEmpty exempts a flag from [Check]. The flag's help must say what an empty value means.
func AllowEmpty(cmd *cobra.Command, flag string) {
	_ = cmd.Flags().SetAnnotation(flag, mayBeEmpty, []string{"true"}) // fails only for an unknown flag
}

// Check refuses a command line that could lead a command to another target than the user has meant. It returns the command
// with the error. args are the result of [Normalise].
//
// An empty or blank value, as from a variable that is not set, would stand for a default. So no flag, entry of a list or argument
// may have one, except for the words that a command passes on to another program. And a client of the API does not get two
// values for a flag that takes one, because it would ignore the first.
//
// Check sets no flag, and leaves all other mistakes to cobra.
func Check(root *cobra.Command, args []string) (*cobra.Command, error) {
	cmd, rest, err := root.Find(args)
	if err != nil || cmd.HasSubCommands() || cmd.DisableFlagParsing {
		return cmd, nil
	}
	initFlags(cmd)
	passesWordsOn := !allowsInterspersedFlags(cmd)
	isClient := cmd.Flags().Lookup("context") != nil
	var refusal error
	given := map[string]string{}
	err = cmd.Flags().ParseAll(rest, func(flag *pflag.Flag, value string) error {
		earlier, isRepeated := given[flag.Name]
		given[flag.Name] = value
		switch {
		case hasEmptyValue(flag, value):
			refusal = fmt.Errorf("--%s has an empty value; %s", flag.Name, unsetHint)
		case isClient && isRepeated && earlier != value && flag.Value.Type() == "string":
			refusal = fmt.Errorf("--%s is given twice, and takes one value", flag.Name)
		}
		return refusal
	})
	if err != nil {
		return cmd, refusal
	}
	names := cmd.Flags().Args()
	if passesWordsOn {
		names = names[:min(len(names), 1)]
	}
	if slices.ContainsFunc(names, isBlank) {
		return cmd, errors.New("an argument is empty; " + unsetHint)
	}
	return cmd, nil
}

func hasEmptyValue(flag *pflag.Flag, value string) bool {
	if flag.Annotations[mayBeEmpty] != nil {
		return false
	}
	if flag.Value.Type() == "stringSlice" {
		return slices.ContainsFunc(strings.Split(strings.ReplaceAll(value, `"`, ""), ","), isBlank)
	}
	return isBlank(value)
}

func isBlank(text string) bool { return strings.TrimSpace(text) == "" }
