package stackcmd

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/cli/screen"
	"github.com/skep/skep/internal/deploy/stack"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/swarm/model/wire"
)

type logsFlags struct {
	stackFlags
	follow, timestamps, noColor bool
	since, tail                 string
}

func newLogsCommand() *cobra.Command {
	var f logsFlags
	cmd := &cobra.Command{
		Use:   "logs [flags] [STACK|SERVICE...]",
		Short: "Show the logs of a stack or of some services, merged by time",
		Long: `Show the logs of a stack or of some services, merged by time.

With --follow, the command also shows new tasks, and the new services of a stack. All lines
go to the standard output. Reports of missing lines go to the standard error.

` + stackHelp,
		Example: `  skep logs -f --tail 20
  skep logs --since 1h web db`,
		RunE: f.run,
	}
	cmd.ValidArgsFunction = f.complete(func(c *stackClient) []string { return append(c.serviceNames(), c.stackNames()...) })
	flags := cmd.Flags()
	flags.BoolVarP(&f.follow, "follow", "f", false, "wait for new lines")
	flags.StringVar(&f.since, "since", "", "only lines after a `TIME`, such as 90m, 2027-01-31 or 2027-01-31T08:00:00Z")
	flags.StringVarP(&f.tail, "tail", "n", "all", "`NUMBER` of past lines of each task")
	flags.BoolVarP(&f.timestamps, "timestamps", "t", false, "show the time of each line")
	flags.BoolVar(&f.noColor, "no-color", false, "show names without colours, as $NO_COLOR does")
	f.add(cmd)
	return cmd
}

func (f *logsFlags) run(cmd *cobra.Command, args []string) error {
	since, err := parseSince(f.since, time.Now())
	if err != nil {
		return err
	}
	c, err := f.connect(cmd)
	if err != nil {
		return err
	}
	defer c.Close()
	query, err := c.selectLogs(args)
	if err != nil {
		return err
	}
	query.Follow, query.Since, query.Tail = f.follow, since, f.tail
	lines, err := c.Logs(cmd.Context(), query)
	if err != nil {
		return err
	}
	defer lines.Close()
	printer := &logPrinter{
		out: bufio.NewWriter(cmd.OutOrStdout()), notices: cmd.ErrOrStderr(), timestamps: f.timestamps,
		colored: !f.noColor && screen.New(cmd.OutOrStdout()).Colored,
	}
	printer.expect(c, query)
	if err := printer.printAll(lines); cmd.Context().Err() == nil {
		return err
	}
	return nil // Ctrl+C is the usual end
}

// selectLogs returns the query for names. A name means a service if there is one, and otherwise a stack.
func (c *stackClient) selectLogs(names []string) (query skepclient.LogsOptions, _ error) {
	if len(names) == 0 {
		name, err := c.stackName(nil)
		if err != nil {
			return query, err
		}
		err = c.addLogsOfStack(&query, name)
		return query, err
	}
	for _, name := range names {
		service, err := c.service(name)
		switch {
		case err == nil:
			query.Services = append(query.Services, service.Spec.Name)
		case c.isStack(name):
			err = c.addLogsOfStack(&query, name)
		}
		if err != nil {
			return query, err
		}
	}
	return query, nil
}

// addLogsOfStack adds a stack to a query, or only its services of the active profiles.
func (c *stackClient) addLogsOfStack(query *skepclient.LogsOptions, name string) error {
	in := c.activeServices(name)
	if in.IsWhole() {
		query.Stacks = append(query.Stacks, name)
		return nil
	}
	services := c.servicesOf(in)
	if len(services) == 0 {
		return fmt.Errorf("the stack %s has no service of the active profiles; choose another --profile", name)
	}
	for _, s := range services {
		query.Services = append(query.Services, s.Spec.Name)
	}
	return nil
}

// parseSince returns a time in RFC 3339, or "" for an empty text. Like docker, it reads a time without a zone as local.
func parseSince(text string, now time.Time) (string, error) {
	if _, err := strconv.ParseFloat(text, 64); err == nil || text == "" {
		return text, nil // seconds since 1970
	}
	if ago, err := time.ParseDuration(text); err == nil {
		return now.Add(-ago).Format(time.RFC3339Nano), nil
	}
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04Z07:00", "2006-01-02T15:04:05", "2006-01-02T15:04", time.DateOnly} {
		if t, err := time.ParseInLocation(layout, strings.Replace(text, " ", "T", 1), now.Location()); err == nil {
			return t.Format(time.RFC3339Nano), nil
		}
	}
	return "", command.Usagef("--since %s: give a duration such as 90m or 48h, or a time such as 2027-01-31T08:00", text)
}

// logPrinter prints lines behind the names of their tasks.
type logPrinter struct {
	out                 *bufio.Writer
	notices             io.Writer
	timestamps, colored bool

	prefix   string   // is cut from the names of services
	width    int      // of the longest name so far
	services []string // a service's index chooses its colour
}

// expect prepares the width and the colours for the services that a query has now.
func (p *logPrinter) expect(c *stackClient, query skepclient.LogsOptions) {
	if len(query.Stacks) == 1 && len(query.Services) == 0 {
		p.prefix = query.Stacks[0] + "_"
	} else if c.stack != "" {
		p.prefix = c.stack + "_"
	}
	for _, s := range c.services {
		if slices.Contains(query.Services, s.Spec.Name) || slices.Contains(query.Stacks, s.Spec.Labels[stack.Label]) {
			p.services = append(p.services, s.Spec.Name)
			p.width = max(p.width, len(strings.TrimPrefix(s.Spec.Name, p.prefix)+".1"))
		}
	}
	slices.Sort(p.services)
}

func (p *logPrinter) printAll(lines *skepclient.Lines[wire.LogLine]) error {
	var reported error
	for {
		line, err := lines.Next()
		switch {
		case errors.Is(err, io.EOF):
			return errors.Join(reported, p.out.Flush())
		case err != nil:
			return errors.Join(fmt.Errorf("the log of all tasks has broken off: %w; run the command again, with --since", err), p.out.Flush())
		case line.Error != "":
			return errors.Join(errors.New(line.Error), p.out.Flush())
		case line.Notice:
			reported = errors.New("the log may be incomplete: see the reports above")
			err = p.out.Flush()
			fmt.Fprintln(p.notices, words.Printable(line.Text))
		default:
			p.print(line)
		}
		if err == nil && lines.IsIdle() {
			err = p.out.Flush()
		}
		if err != nil {
			return err
		}
	}
}

func (p *logPrinter) print(line wire.LogLine) {
	name := words.Printable(strings.TrimPrefix(line.Service, p.prefix) + "." + line.Task)
	p.width = max(p.width, len(name))
	name = fmt.Sprintf("%-*s |", p.width, name)
	if p.colored {
		if !slices.Contains(p.services, line.Service) {
			p.services = append(p.services, line.Service)
		}
		colors := []int{36, 33, 32, 35, 34, 96, 93, 92, 95, 94} // all but red, which would look like an error
		name = fmt.Sprintf("\x1b[%dm%s\x1b[0m", colors[slices.Index(p.services, line.Service)%len(colors)], name)
	}
	if p.timestamps {
		name += " " + line.Time.Format("2006-01-02T15:04:05.000000000Z07:00")
	}
	fmt.Fprintln(p.out, name, line.Text)
}
