package stackcmd

import (
	"cmp"
	"fmt"
	"os"
	"strings"

	"github.com/mattn/go-shellwords"
	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/cli/runclient"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/model/oneoff"
)

// runFlags are the flags of skep run.
type runFlags struct {
	stackFlags
	request    oneoff.Request
	env        []string
	entrypoint string
	noTTY      bool
}

func newRunCommand() *cobra.Command {
	var f runFlags
	cmd := &cobra.Command{
		Use:   "run [flags] SERVICE [COMMAND [ARG...]]",
		Short: "Run a command in a new container of a service",
		Long: `Run a command in a new container of a service.

The container has the service's image, environment, secrets, networks and data, and gets
none of its clients. It is removed when the command ends, or this program does. The
service's own command is refused while its tasks may write to the same data.

The exit status is that of the command, 125 if skep has failed, 126 if the command cannot
be executed, and 127 if it was not found. Flags after SERVICE belong to the command.

` + stackHelp,
		Example: `  skep run web ./manage.py migrate
  skep run web sh
  skep run db pg_dump -h db -U postgres -Fc >shop.dump`,
		ValidArgsFunction: f.completeFirst((*stackClient).serviceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			code, err := f.run(cmd, args)
			if err != nil {
				return runFailure(cmd, code, err)
			}
			if code != 0 {
				return command.ExitError{Code: code}
			}
			return nil
		},
	}
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error { return runFailure(cmd, 0, err) })
	f.add(cmd)
	flags := cmd.Flags()
	flags.SetInterspersed(false)
	flags.StringArrayVarP(&f.env, "env", "e", nil, "set a variable: `NAME=VALUE`, or NAME for its value here")
	flags.StringVar(&f.entrypoint, "entrypoint", "", "`COMMAND` that replaces the entrypoint; \"\" for none")
	flags.StringVarP(&f.request.User, "user", "u", "", "`ACCOUNT` in the container, as a name or an ID")
	flags.StringVarP(&f.request.WorkingDir, "workdir", "w", "", "working `DIRECTORY` of the command")
	flags.BoolVarP(&f.noTTY, "no-tty", "T", false, "use pipes, even if input and output are a terminal")
	// Users of docker run type these by habit. They describe what the command does anyway.
	for name, letter := range map[string]string{"interactive": "i", "tty": "t", "rm": ""} {
		flags.BoolP(name, letter, true, "has no effect")
		_ = flags.MarkHidden(name) // fails only for an unknown flag
	}
	return cmd
}

// runFailure prints an error, and ends the program with code, or else with oneoff.ExitFailure.
func runFailure(cmd *cobra.Command, code int, err error) error {
	fmt.Fprintln(cmd.ErrOrStderr(), "skep: "+words.Printable(err.Error()))
	return command.ExitError{Code: cmp.Or(code, oneoff.ExitFailure), Cause: err}
}

func (f *runFlags) run(cmd *cobra.Command, args []string) (code int, err error) {
	if err := cobra.MinimumNArgs(1)(cmd, args); err != nil {
		return 0, command.Usagef("%w", err)
	}
	if err := f.completeRequest(cmd, args[1:]); err != nil {
		return 0, err
	}
	api, err := f.connect(cmd)
	if err != nil {
		return 0, err
	}
	defer api.Close()
	service, err := api.service(args[0])
	if err != nil {
		return 0, err
	}
	c := runclient.Client{
		Docker: api.Client, In: cmd.InOrStdin(), Out: cmd.OutOrStdout(), Err: cmd.ErrOrStderr(),
	}
	f.request.Tty = !f.noTTY && c.HasTerminal()
	return c.Run(cmd.Context(), service.Spec.Name, f.request)
}

func (f *runFlags) completeRequest(cmd *cobra.Command, args []string) (err error) {
	if len(args) > 0 && args[0] == "--" {
		args = args[1:]
	}
	f.request.Cmd = args
	for _, variable := range f.env {
		if strings.Contains(variable, "=") {
			f.request.Env = append(f.request.Env, variable)
		} else if value, isSet := os.LookupEnv(variable); isSet {
			f.request.Env = append(f.request.Env, variable+"="+value)
		}
	}
	if f.request.Entrypoint, err = shellwords.Parse(f.entrypoint); err != nil {
		return command.Usagef("--entrypoint: %w", err)
	}
	if cmd.Flags().Changed("entrypoint") && len(f.request.Entrypoint) == 0 {
		f.request.Entrypoint = []string{""} // engines take this for none
	}
	return nil
}
