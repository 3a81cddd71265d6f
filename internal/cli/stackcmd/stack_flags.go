package stackcmd

import (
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
	"github.com/skep/skep/internal/deploy/composefile"
	"github.com/skep/skep/internal/deploy/stack"
	"github.com/skep/skep/internal/docker/dockerhost"
	"github.com/skep/skep/internal/skepclient"
)

const (
	// lookupTimeout limits the request for the list of services.
	lookupTimeout = time.Minute
	// completionTimeout is how long a shell may wait for names.
	completionTimeout = 5 * time.Second
)

// stackHelp describes stackFlags in the help of a command.
const stackHelp = `In a project's directory, the command uses its stack, and services have the short names of
the Compose file. Full names such as shop_web work everywhere.

` + command.APIHelp

// stackFlags name the Docker API and the stack that a command works with.
type stackFlags struct {
	stack string
}

func (f *stackFlags) add(cmd *cobra.Command) {
	command.AddAPIFlags(cmd)
	cmd.Flags().StringVar(&f.stack, "stack", "", "`NAME` of the stack (default: that of the project in this directory)")
	_ = cmd.RegisterFlagCompletionFunc("stack", f.completeStacks) // fails only for an unknown flag
}

// stackClient is a client of the API that knows the services of the swarm, and the stack of the command.
type stackClient struct {
	*skepclient.Client
	endpoint *dockerhost.Endpoint
	// stack is empty outside of a project, and if projectErr says why its name is unknown.
	stack      string
	projectErr error
	profiles   map[string]string // see composefile.Outline
	services   []swarm.Service
}

// connect returns a client. The caller closes it.
func (f *stackFlags) connect(cmd *cobra.Command) (*stackClient, error) {
	api, endpoint, err := command.Connect(cmd, os.Getenv)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), lookupTimeout)
	defer cancel()
	list, err := api.ServiceList(ctx, client.ServiceListOptions{})
	if err != nil {
		return nil, errors.Join(err, api.Close())
	}
	c := &stackClient{Client: api, endpoint: endpoint, stack: f.stack, services: list.Items}
	if c.stack == "" {
		project, err := composefile.ReadOutline(ctx, os.Environ())
		c.stack, c.profiles, c.projectErr = project.Name, project.Profiles, err
	}
	if errors.Is(c.projectErr, composefile.ErrNoProject) {
		c.stack, c.projectErr = os.Getenv("COMPOSE_PROJECT_NAME"), nil
	}
	return c, nil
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
		return "", fmt.Errorf("there is no stack %s at %s%s", name, c.endpoint, choices(c.stackNames()))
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
			return c.services[i], nil
		}
		if profile := c.profiles[name]; profile != "" {
			return swarm.Service{}, fmt.Errorf("service %s has the profile %s, and is not deployed at %s: run skep deploy "+
				"--profile %[2]s first; with scale: 0 in the file, it runs only for skep run", name, profile, c.endpoint)
		}
	}
	return swarm.Service{}, fmt.Errorf("there is no service %s at %s%s", name, c.endpoint, choices(c.serviceNames()))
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
	switch {
	case len(names) == 0:
		return ""
	case len(names) > most:
		names = append(names[:most:most], "…")
	}
	return "; choose from: " + strings.Join(names, ", ")
}

// completeServices completes the first argument with the name of a service.
func (f *stackFlags) completeServices(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return f.complete(cmd, (*stackClient).serviceNames)
}

func (f *stackFlags) completeStacks(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
	return f.complete(cmd, (*stackClient).stackNames)
}

func (f *stackFlags) complete(cmd *cobra.Command, names func(*stackClient) []string) ([]string, cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
	defer cancel()
	cmd.SetContext(ctx)
	c, err := f.connect(cmd)
	if err != nil {
		return nil, cobra.ShellCompDirectiveError
	}
	defer c.Close()
	return names(c), cobra.ShellCompDirectiveNoFileComp
}
