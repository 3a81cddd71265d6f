package command

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/client"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// completionTimeout is how long a shell may wait for names.
const completionTimeout = 5 * time.Second

var (
	// placeholder matches a word such as NODE or VOLUME... in a usage line.
	placeholder = regexp.MustCompile(`[A-Z]+(\.\.\.)?`)
	// plainName matches the names that a shell is offered. Workers choose some names, and are not trusted.
	plainName = regexp.MustCompile(`^[\pL\pN_/][\pL\pN_/.@+-]*$`)
)

// AddCompletions lets shells complete the arguments and flags of cmd and its subcommands. The placeholder in the help,
// such as NODE or FILE, decides what is offered. A completion that a command has set itself stays.
func AddCompletions(cmd *cobra.Command) {
	if cmd.ValidArgsFunction == nil {
		cmd.ValidArgsFunction = completeArgument
	}
	cmd.LocalFlags().VisitAll(func(flag *pflag.Flag) {
		kind, _ := pflag.UnquoteUsage(flag)
		_ = cmd.RegisterFlagCompletionFunc(flag.Name, completionOf(kind)) // fails if the flag has a completion
	})
	for _, sub := range cmd.Commands() {
		AddCompletions(sub)
	}
}

func completeArgument(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
	firstForm, _, _ := strings.Cut(cmd.Use, " | ")
	if cmd.Flags().Changed("stack") { // it takes the place of volumes
		firstForm = strings.Replace(firstForm, "VOLUME", "", 1)
	}
	for i, word := range placeholder.FindAllString(firstForm, -1) {
		if kind, repeats := strings.CutSuffix(word, "..."); repeats || i == len(args) {
			return completionOf(kind)(cmd, args, typed)
		}
	}
	return nil, cobra.ShellCompDirectiveNoFileComp
}

func completionOf(kind string) cobra.CompletionFunc {
	switch kind {
	case "FILE", "PATH":
		return cobra.FixedCompletions(nil, cobra.ShellCompDirectiveDefault)
	case "DIRECTORY":
		return cobra.FixedCompletions(nil, cobra.ShellCompDirectiveFilterDirs)
	case "NODE", "VOLUME", "STACK", "USER":
		return Complete(func(cmd *cobra.Command) []string { return namesOf(cmd, kind) })
	}
	return cobra.NoFileCompletions
}

// Complete returns a completion that offers names, and no files. It limits the time of the command's context, and
// keeps the command from reading the shell's input.
func Complete(names func(*cobra.Command) []string) cobra.CompletionFunc {
	return func(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
		ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
		defer cancel()
		cmd.SetContext(ctx)
		cmd.SetIn(strings.NewReader(""))
		isOdd := func(name string) bool { return !plainName.MatchString(name) }
		return slices.DeleteFunc(names(cmd), isOdd), cobra.ShellCompDirectiveNoFileComp
	}
}

// namesOf asks the API for the names of one kind. After an error there are none: a shell could not show the error.
func namesOf(cmd *cobra.Command, kind string) (names []string) {
	api, err := Connect(cmd, getenvImplyingTLS)
	if err != nil {
		return nil
	}
	defer api.Close()
	switch kind {
	case "NODE":
		nodes, _ := api.NodeList(cmd.Context(), client.NodeListOptions{})
		for _, n := range nodes.Items {
			names = append(names, n.Description.Hostname)
		}
	case "VOLUME":
		volumes, _ := api.Volumes(cmd.Context(), false)
		for _, v := range volumes {
			names = append(names, v.Name)
		}
	case "STACK":
		volumes, _ := api.Volumes(cmd.Context(), false)
		for _, v := range volumes {
			names = append(names, v.Stack)
		}
		return slices.Compact(slices.Sorted(slices.Values(names)))
	case "USER":
		users, _ := api.Users(cmd.Context())
		for _, u := range users {
			names = append(names, u.Name)
		}
	}
	return names
}
