// Package flagsyntax lets the commands accept flags as standalone Swarm does, and refuses empty names for all of them.
package flagsyntax

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Normalise converts flags as accepted by Go's flag package and standalone Swarm, with one or
// two dashes for any name, to the form that cobra parses:
//
//	-strategy binpack      --strategy binpack
//	-tls=true              --tls=true
//	--H unix:///x          -H unix:///x
//
// It needs the flags of the commands in args for two reasons: an argument after a flag may be
// its value, which must not be changed; and -fport means -f port unless there is a flag named
// fport. Arguments after "--", and those of commands that parse their arguments themselves, are
// not changed. The result has the same length as args.
func Normalise(root *cobra.Command, args []string) []string {
	out := make([]string, 0, len(args))
	at := root
	initFlags(at)
	mayName := true // the next argument may be a subcommand
	for i := 0; i < len(args); i++ {
		arg := args[i]
		switch {
		case arg == "--" || at.DisableFlagParsing:
			return append(out, args[i:]...)
		case len(arg) < 2 || arg[0] != '-': // "-" is an argument as well
			sub := subCommand(at, arg)
			if sub == nil && at == root && namesCommand(root, slices.Concat(out, args[i:])) {
				out = append(out, arg) // the value of a flag before its command, as in -f FILE deploy
				continue
			}
			if sub == nil || !mayName {
				if at == root || !allowsInterspersedFlags(at) {
					return append(out, args[i:]...)
				}
				mayName = false
			} else {
				at = sub
				initFlags(at)
			}
			out = append(out, arg)
		default:
			flag, value := rewrite(at, arg)
			out = append(out, flag)
			if value && i+1 < len(args) {
				i++
				out = append(out, args[i])
			}
		}
	}
	return out
}

// namesCommand reports whether cobra finds a subcommand of root in args.
func namesCommand(root *cobra.Command, args []string) bool {
	found, _, err := root.Find(args)
	return err == nil && found != root
}

// initFlags adds the flags that cobra would otherwise add during execution.
func initFlags(cmd *cobra.Command) {
	cmd.InitDefaultHelpFlag()
	cmd.InitDefaultVersionFlag()
}

func subCommand(cmd *cobra.Command, name string) *cobra.Command {
	for _, sub := range cmd.Commands() {
		if sub.Name() == name || sub.HasAlias(name) {
			return sub
		}
	}
	return nil
}

// allowsInterspersedFlags reports whether flags may follow the arguments of cmd. They may not if the
// arguments are the command line of another program. pflag does not expose this setting, so the
// function parses an invalid flag after an argument: it is an error only where flags are parsed,
// and has no other effect.
func allowsInterspersedFlags(cmd *cobra.Command) bool {
	return cmd.Flags().Parse([]string{"argument", "--=no flag"}) != nil
}

// rewrite returns arg, which begins with a dash, in cobra's spelling. value reports whether the
// next argument is the value of the flag.
func rewrite(cmd *cobra.Command, arg string) (flag string, value bool) {
	long := strings.HasPrefix(arg, "--")
	name, given, hasValue := strings.Cut(strings.TrimLeft(arg[:2], "-")+arg[2:], "=")
	if name == "" {
		return arg, false // cobra reports the error
	}
	if f := longFlag(cmd, name); f != nil {
		if hasValue {
			return "--" + name + "=" + given, false
		}
		return "--" + name, wantsValue(f)
	}
	if len(name) == 1 {
		f := shortFlag(cmd, name)
		switch {
		case f == nil:
			return arg, false
		case hasValue:
			// pflag takes -f= for -f with the value "=".
			return "--" + f.Name + "=" + given, false
		}
		return "-" + name, wantsValue(f)
	}
	if long || shortFlag(cmd, name[:1]) == nil {
		return "--" + strings.TrimLeft(arg[:2], "-") + arg[2:], false // unknown flag; cobra reports the error
	}
	return arg, lastWantsValue(cmd, arg[1:])
}

// lastWantsValue reports whether the next argument is the value of the last of several combined
// shorthands: that is so in -lf, but not in -fport.
func lastWantsValue(cmd *cobra.Command, letters string) bool {
	for i := range len(letters) {
		f := shortFlag(cmd, letters[i:i+1])
		switch {
		case f == nil:
			return false
		case wantsValue(f):
			return i == len(letters)-1
		}
	}
	return false
}

// wantsValue reports whether a flag without "=" takes the next argument as its value.
func wantsValue(f *pflag.Flag) bool { return f.NoOptDefVal == "" }

func longFlag(cmd *cobra.Command, name string) *pflag.Flag {
	return findFlag(cmd, func(flags *pflag.FlagSet) *pflag.Flag { return flags.Lookup(name) })
}

func shortFlag(cmd *cobra.Command, letter string) *pflag.Flag {
	return findFlag(cmd, func(flags *pflag.FlagSet) *pflag.Flag { return flags.ShorthandLookup(letter) })
}

// findFlag looks up a flag of cmd, including those inherited from its parents.
func findFlag(cmd *cobra.Command, lookup func(*pflag.FlagSet) *pflag.Flag) *pflag.Flag {
	if f := lookup(cmd.Flags()); f != nil {
		return f
	}
	for ; cmd != nil; cmd = cmd.Parent() {
		if f := lookup(cmd.PersistentFlags()); f != nil {
			return f
		}
	}
	return nil
}
