package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/skep/skep/internal/cli/screen"
)

// printHelp prints the help of a command within screen.Columns.
func printHelp(cmd *cobra.Command, _ []string) {
	out := screen.Screen{Writer: cmd.OutOrStdout(), Width: screen.Columns}
	description := cmd.Long
	if description == "" {
		description = cmd.Short
	}
	printProse(out, description)
	fmt.Fprintln(out, "\nUsage:")
	if cmd.Runnable() {
		out.Paragraph("  ", cmd.UseLine())
	}
	if cmd.HasAvailableSubCommands() {
		fmt.Fprintf(out, "  %s [command]\n", cmd.CommandPath())
	}
	if len(cmd.Aliases) > 0 {
		printSection(out, "Aliases", "  "+cmd.NameAndAliases())
	}
	printSection(out, "Examples", cmd.Example)
	printCommands(out, cmd)
	printFlags(out, "Flags", cmd.LocalFlags())
	printFlags(out, "Global Flags", cmd.InheritedFlags())
	if cmd.HasAvailableSubCommands() {
		fmt.Fprintf(out, "\nUse \"%s [command] --help\" for more about a command.\n", cmd.CommandPath())
	}
}

// printProse fills the paragraphs of a text. Lines that begin with a space stay as they are.
func printProse(out screen.Screen, text string) {
	var paragraph []string
	flush := func() {
		if len(paragraph) > 0 {
			out.Paragraph("", strings.Join(paragraph, " "))
		}
		paragraph = nil
	}
	for line := range strings.SplitSeq(strings.TrimSpace(text), "\n") {
		if line != "" && line[0] != ' ' && line[0] != '\t' {
			paragraph = append(paragraph, line)
			continue
		}
		flush()
		fmt.Fprintln(out, line)
	}
	flush()
}

func printSection(out io.Writer, title, text string) {
	if text != "" {
		fmt.Fprintf(out, "\n%s:\n%s\n", title, text)
	}
}

// printCommands lists the subcommands by their groups.
func printCommands(out screen.Screen, parent *cobra.Command) {
	rest := &cobra.Group{Title: "Available Commands:"}
	if len(parent.Groups()) > 0 {
		rest.Title = "Additional Commands:"
	}
	for _, group := range append(slices.Clone(parent.Groups()), rest) {
		title := "\n" + group.Title + "\n"
		for _, cmd := range parent.Commands() {
			if cmd.GroupID == group.ID && (cmd.IsAvailableCommand() || cmd.Name() == "help") {
				fmt.Fprint(out, title)
				title = ""
				out.Paragraph(fmt.Sprintf("  %-*s ", cmd.NamePadding(), cmd.Name()), cmd.Short)
			}
		}
	}
}

// flagColumn is where the description of a flag begins. A longer flag has its description on the next line.
const flagColumn = 30

// printFlags wraps the usage that pflag makes for each flag.
func printFlags(out screen.Screen, title string, flags *pflag.FlagSet) {
	if !flags.HasAvailableFlags() {
		return
	}
	fmt.Fprintf(out, "\n%s:\n", title)
	flags.VisitAll(func(flag *pflag.Flag) {
		if flag.Hidden {
			return
		}
		alone := pflag.NewFlagSet("", pflag.ContinueOnError)
		alone.AddFlag(flag)
		usage := alone.FlagUsages()
		start := strings.Index(usage, "--")
		end := start + strings.Index(usage[start:], "  ")
		name := strings.TrimSuffix(usage[:end], "[=true|false]") // a switch is shown by its name alone
		if len(name)+2 > flagColumn {
			fmt.Fprintln(out, name)
			name = ""
		}
		out.Paragraph(fmt.Sprintf("%-*s", flagColumn, name), usage[end:])
	})
}
