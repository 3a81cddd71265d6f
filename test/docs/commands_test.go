package docs

import (
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"mvdan.cc/sh/v3/syntax"

	"github.com/skep/skep/internal/cli"
	"github.com/skep/skep/internal/lab/labtest"
)

// TestCommands_exist checks the subcommands and flags of skep and docker in all pages. In blocks, it
// also checks the number of skep's arguments; in the text, commands may be incomplete.
func TestCommands_exist(t *testing.T) {
	docker := dockerHelp{cli: newestDocker(t), pages: map[string]string{}}
	checked := 0
	check := func(where, script string, complete bool) {
		for _, s := range statements(t, where, script) {
			for _, words := range s.commands {
				if len(words) > 1 && words[0] == "docker" && words[1] == "skep" {
					words = words[1:] // skep as a plugin
				}
				var err error
				switch words[0] {
				case "skep":
					err = checkSkep(words[1:], complete)
				case "docker":
					if len(words) > 1 && (words[1] == "buildx" || words[1] == "compose") {
						continue // plugins, which may be missing
					}
					err = docker.check(words[1:])
				default:
					continue
				}
				checked++
				if err != nil {
					t.Errorf("%s: %s: %v", where, strings.Join(words, " "), err)
				}
			}
		}
	}
	for _, p := range readPages(t) {
		for _, b := range p.blocks {
			where := fmt.Sprintf("%s:%d", p.path, b.line)
			if script := b.script(); script != "" {
				check(where, script, true)
			} else if isCommand(b.text) && !strings.HasSuffix(p.path, "commands.md") { // that one has usage lines
				t.Errorf("%s: begin this block with ```sh or ```console", where)
			}
		}
		for _, code := range p.inline {
			if isCommand(code) {
				check(p.path, code, false)
			}
		}
	}
	if checked < 200 {
		t.Errorf("only %d commands were found", checked)
	}
}

func isCommand(text string) bool {
	return strings.HasPrefix(text, "skep ") || strings.HasPrefix(text, "docker ")
}

// statement is a line of a script, or several that belong together.
type statement struct {
	text     string
	commands [][]string // the words of each command in it, up to an ellipsis
}

func statements(t *testing.T, where, script string) []statement {
	t.Helper()
	file, err := syntax.NewParser().Parse(strings.NewReader(script), where)
	if err != nil {
		t.Errorf("this is no shell script: %v", err)
		return nil
	}
	var all []statement
	for _, stmt := range file.Stmts {
		s := statement{text: script[stmt.Pos().Offset():stmt.End().Offset()]}
		syntax.Walk(stmt, func(node syntax.Node) bool {
			if call, ok := node.(*syntax.CallExpr); ok && len(call.Args) > 0 {
				var words []string
				for _, word := range call.Args {
					text := textOf(word.Parts)
					if text == "…" {
						break
					}
					if text != "sudo" {
						words = append(words, text)
					}
				}
				s.commands = append(s.commands, words)
			}
			return true
		})
		all = append(all, s)
	}
	return all
}

// textOf returns a word without its quotes. Variables and the output of commands become "x".
func textOf(parts []syntax.WordPart) string {
	var text strings.Builder
	for _, part := range parts {
		switch part := part.(type) {
		case *syntax.Lit:
			text.WriteString(part.Value)
		case *syntax.SglQuoted:
			text.WriteString(part.Value)
		case *syntax.DblQuoted:
			text.WriteString(textOf(part.Parts))
		default:
			text.WriteString("x")
		}
	}
	return text.String()
}

func checkSkep(args []string, complete bool) error {
	command, rest, err := cli.Command().Find(args)
	if err != nil {
		return err
	}
	command.InitDefaultHelpFlag()
	err = command.ParseFlags(rest)
	if !complete {
		if missing := new(pflag.ValueRequiredError); errors.As(err, &missing) {
			return nil
		}
		return err
	}
	return errors.Join(err, command.ValidateArgs(command.Flags().Args()))
}

// newestDocker returns the docker command line of the newest version on this machine.
func newestDocker(t *testing.T) string {
	t.Helper()
	var newest labtest.CLI
	var highest []int
	for _, cli := range labtest.CLIs() {
		var numbers []int
		for _, text := range strings.Split(cli.Version, ".") {
			number, _ := strconv.Atoi(text) // CLIs finds only digits
			numbers = append(numbers, number)
		}
		if slices.Compare(numbers, highest) > 0 {
			newest, highest = cli, numbers
		}
	}
	if newest.Path == "" {
		t.Skip("there is no docker command line in PATH")
	}
	return newest.Path
}

// dockerHelp has the help texts of docker's commands.
type dockerHelp struct {
	cli   string
	pages map[string]string // by command, such as "service create"
}

func (d dockerHelp) page(command string) (string, error) {
	if page, ok := d.pages[command]; ok {
		return page, nil
	}
	out, err := exec.Command(d.cli, append(strings.Fields(command), "--help")...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("docker %s --help: %w: %s", command, err, out)
	}
	d.pages[command] = string(out)
	return string(out), nil
}

var (
	subcommand = regexp.MustCompile(`(?m)^  ([a-z][a-z-]*)\*?  `)
	dockerFlag = regexp.MustCompile(`(?m)^ +(?:-(\w), )?--([\w-]+)( [\w<>-]+)?(?:  |$)`)
)

// check returns an error if docker has no such command, or the command no such flag. Flags after an
// argument are not checked: they may be those of a program in a container.
func (d dockerHelp) check(args []string) error {
	command := ""
	for {
		page, err := d.page(command)
		if err != nil {
			return err
		}
		flags := map[string]bool{"--help": false} // whether they have a value
		for _, found := range dockerFlag.FindAllStringSubmatch(page, -1) {
			flags["--"+found[2]] = found[3] != ""
			if found[1] != "" {
				flags["-"+found[1]] = found[3] != ""
			}
		}
		if args, err = skipFlags(args, flags); err != nil || len(args) == 0 {
			return err
		}
		_, commands, group := strings.Cut(page, "Commands:")
		if !group {
			return nil
		}
		for _, found := range subcommand.FindAllStringSubmatch(commands, -1) {
			group = group && found[1] != args[0]
		}
		if group {
			return errors.New("docker has no such command")
		}
		command, args = strings.TrimSpace(command+" "+args[0]), args[1:]
	}
}

// skipFlags returns the arguments after the flags at the beginning.
func skipFlags(args []string, known map[string]bool) ([]string, error) {
	for len(args) > 0 && len(args[0]) > 1 && args[0][0] == '-' {
		name, _, hasValue := strings.Cut(args[0], "=")
		names := []string{name}
		if !strings.HasPrefix(name, "--") { // -it is -i -t
			names = nil
			for _, letter := range name[1:] {
				names = append(names, "-"+string(letter))
			}
		}
		args = args[1:]
		for _, name := range names {
			takesValue, ok := known[name]
			if !ok {
				return nil, fmt.Errorf("docker has no flag %s here", name)
			}
			if takesValue && !hasValue && len(args) > 0 {
				args = args[1:]
			}
		}
	}
	return args, nil
}
