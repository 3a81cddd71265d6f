package stackcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/deploy"
	"github.com/skep/skep/internal/deploy/stack"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// lookupTimeout limits the request for the list of services.
const lookupTimeout = time.Minute

// stackHelp describes stackFlags in the help of a command.
const stackHelp = `In a project's directory, the command uses its stack, and services have the short names of
the Compose file. Full names such as shop_web work everywhere.

` + command.APIHelp

// stackFlags name the Docker API and the stack that a command works with.
type stackFlags struct{ project command.ProjectFlags }

// add adds the flags. Call it after the command has added its own, because -f may be one of those.
func (f *stackFlags) add(cmd *cobra.Command) {
	command.AddAPIFlags(cmd)
	f.project.AddWithStack(cmd, "`NAME` of the stack (default: that of the project)")
	for _, name := range []string{"stack", "project-name"} {
		_ = cmd.RegisterFlagCompletionFunc(name, f.complete((*stackClient).stackNames)) // fails only for an unknown flag
	}
}

// addWithArgument is like add, for a command with the optional argument STACK.
func (f *stackFlags) addWithArgument(cmd *cobra.Command) {
	f.add(cmd)
	cmd.ValidArgsFunction = f.completeFirst((*stackClient).stackNames)
	cmd.Args = cobra.MatchAll(cobra.MaximumNArgs(1), func(_ *cobra.Command, args []string) error {
		if len(args) == 0 {
			return nil
		}
		return f.project.SetName(args[0])
	})
}

// stackClient is a client of the API that knows the services of the swarm, and the stack of the command.
type stackClient struct {
	*skepclient.Client
	// stack is empty outside of a project, and if projectErr says why its name is unknown.
	stack      string
	projectErr error
	isNamed    bool // the command line has chosen the stack
	// profiles and inactive are those of composefile.Outline.
	profiles map[string][]string
	inactive []string
	services []swarm.Service
}

// connect returns a client. The caller closes it.
func (f *stackFlags) connect(cmd *cobra.Command) (*stackClient, error) {
	api, err := command.Connect(cmd, os.Getenv)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), lookupTimeout)
	defer cancel()
	list, err := api.ServiceList(ctx, client.ServiceListOptions{})
	if err != nil {
		return nil, errors.Join(err, api.Close())
	}
	project, err := f.project.Read(cmd)
	if err != nil && f.project.IsGiven() {
		return nil, errors.Join(err, api.Close())
	}
	return &stackClient{
		Client: api, stack: project.Name, projectErr: err, isNamed: f.project.IsGiven(),
		profiles: project.Profiles, inactive: project.Inactive, services: list.Items,
	}, nil
}

// selection returns the services of one stack that names stand for. A name means a service if there is one, and otherwise a
// whole stack. Without names, it means the command's stack.
func (c *stackClient) selection(names []string) (deploy.Selection, error) {
	if len(names) == 0 {
		name, err := c.stackName(nil)
		return c.activeServices(name), err
	}
	var in deploy.Selection
	for _, name := range names {
		service, err := c.service(name)
		if err != nil && len(names) == 1 && c.isStack(name) {
			return c.activeServices(name), c.checkIsMeant(name)
		}
		if err != nil {
			return in, err
		}
		own := service.Spec.Labels[stack.Label]
		switch {
		case own == "":
			return in, fmt.Errorf("service %s is in no stack; use docker service for it", name)
		case in.Stack != "" && own != in.Stack:
			return in, fmt.Errorf("service %s is in the stack %s, and the command works with one stack at a time", name, own)
		}
		in.Stack = own
		in.Services = append(in.Services, service.Spec.Name)
	}
	return in, nil
}

// checkIsMeant refuses another stack's name as an argument in a project. The user may have meant a service of that name.
func (c *stackClient) checkIsMeant(name string) error {
	if c.stack == "" || c.stack == name {
		return nil
	}
	return fmt.Errorf("the project %s has no service %s; for the stack of that name, add --stack %[2]s", c.stack, name)
}

// isStack reports whether an argument may mean a whole stack. It cannot mean another one than the flags have chosen.
func (c *stackClient) isStack(name string) bool {
	return slices.Contains(c.stackNames(), name) && (!c.isNamed || name == c.stack)
}

// activeServices selects a stack. If that is the project's, it leaves out the services that the active profiles do not have.
func (c *stackClient) activeServices(name string) deploy.Selection {
	in := deploy.Selection{Stack: name}
	for _, s := range c.servicesOf(in) {
		if name == c.stack && slices.Contains(c.inactive, strings.TrimPrefix(s.Spec.Name, name+"_")) {
			in.Except = append(in.Except, s.Spec.Name)
		}
	}
	return in
}

// stackName returns the stack that args name, or else that of the command. The stack must have a service.
func (c *stackClient) stackName(args []string) (string, error) {
	name := c.stack
	if len(args) > 0 {
		name = args[0]
	} else if c.projectErr != nil {
		return "", c.projectErr
	}
	switch {
	case name == "":
		return "", fmt.Errorf("there is no compose.yaml here, so name a stack%s", choices(c.stackNames()))
	case !slices.Contains(c.stackNames(), name):
		return "", fmt.Errorf("there is no stack %s at %s%s", name, c.Endpoint, choices(c.stackNames()))
	}
	return name, nil
}

// service returns the service with a short name in the command's stack, or else with a full name. While the project
// cannot be read, a name without the prefix of a stack might be a short one, and is refused.
func (c *stackClient) service(name string) (swarm.Service, error) {
	isFull := slices.ContainsFunc(c.stackNames(), func(stack string) bool { return strings.HasPrefix(name, stack+"_") })
	if c.projectErr != nil && !isFull {
		return swarm.Service{}, fmt.Errorf("%w; correct that, or name the stack with --stack", c.projectErr)
	}
	for _, full := range []string{stack.ServiceName(c.stack, name), name} {
		if i := slices.IndexFunc(c.services, func(s swarm.Service) bool { return s.Spec.Name == full }); i >= 0 {
			return c.services[i], c.checkInStack(c.services[i])
		}
		profiles, isOfProject := c.profiles[name]
		if len(profiles) > 0 {
			return swarm.Service{}, fmt.Errorf("service %s has the profile %s, and is not deployed at %s: run skep deploy "+
				"--profile %[2]s first; with scale: 0 in the file, it runs only for skep run", name, profiles[0], c.Endpoint)
		}
		if isOfProject { // another service with this full name is not meant
			return swarm.Service{}, fmt.Errorf("there is no service %s in the stack %s at %s; run skep deploy", name, c.stack, c.Endpoint)
		}
	}
	return swarm.Service{}, fmt.Errorf("there is no service %s at %s%s", name, c.Endpoint, choices(c.serviceNames()))
}

// checkInStack refuses a service outside of the stack that the command line has chosen.
func (c *stackClient) checkInStack(s swarm.Service) error {
	if !c.isNamed || s.Spec.Labels[stack.Label] == c.stack {
		return nil
	}
	if _, err := c.stackName(nil); err != nil {
		return err
	}
	return fmt.Errorf("service %s is not in the stack %s, which the flags select", s.Spec.Name, c.stack)
}

// servicesOf returns the selected services, sorted by name. It leaves out the jobs of skep run.
func (c *stackClient) servicesOf(in deploy.Selection) []swarm.Service {
	selected := slices.DeleteFunc(slices.Clone(c.services), func(s swarm.Service) bool {
		isNamed := (len(in.Services) == 0 || slices.Contains(in.Services, s.Spec.Name)) && !slices.Contains(in.Except, s.Spec.Name)
		return s.Spec.Labels[stack.Label] != in.Stack || !isNamed || s.Spec.Labels[skeplabel.OneOff] != ""
	})
	slices.SortFunc(selected, func(a, b swarm.Service) int { return cmp.Compare(a.Spec.Name, b.Spec.Name) })
	return selected
}

func (c *stackClient) stackNames() []string {
	var names []string
	for _, s := range c.services {
		if name := s.Spec.Labels[stack.Label]; name != "" {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// serviceNames returns the short names in the command's stack. If that has no services, it returns all full names.
func (c *stackClient) serviceNames() []string {
	var short, full []string
	for _, s := range c.services {
		full = append(full, s.Spec.Name)
		if c.stack != "" && s.Spec.Labels[stack.Label] == c.stack {
			short = append(short, strings.TrimPrefix(s.Spec.Name, c.stack+"_"))
		}
	}
	if len(short) == 0 {
		short = full
	}
	slices.Sort(short)
	return short
}

// choices returns the end of an error about an unknown name.
func choices(names []string) string {
	const most = 20
	if len(names) == 0 {
		return ""
	}
	return "; choose from: " + strings.Join(words.First(names, most), ", ")
}

// completeFirst is like complete, for the first argument only.
func (f *stackFlags) completeFirst(names func(*stackClient) []string) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return f.complete(names)(cmd, args, typed)
	}
}

// complete returns a completion with names of stacks or services.
func (f *stackFlags) complete(names func(*stackClient) []string) cobra.CompletionFunc {
	return command.Complete(func(cmd *cobra.Command) []string {
		c, err := f.connect(cmd)
		if err != nil {
			return nil
		}
		defer c.Close()
		return names(c)
	})
}
