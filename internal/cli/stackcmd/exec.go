package stackcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/deploy/progress"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

type execFlags struct {
	stackFlags
	processFlags
	index  int
	detach bool
}

func newExecCommand() *cobra.Command {
	var f execFlags
	cmd := &cobra.Command{
		Use:   "exec [flags] SERVICE COMMAND [ARG...]",
		Short: "Run a command in a running task of a service",
		Long: `Run a command in a running task of a service, on whichever node that is.

The command takes the replica with the lowest number that runs. The exit status is that of COMMAND, or 125 if skep has failed.
Flags after SERVICE belong to COMMAND.

` + stackHelp,
		Example: `  skep exec web sh
  skep exec --index 2 web env
  skep exec -T db pg_dumpall -U shop >all.sql`,
		ValidArgsFunction: f.completeFirst((*stackClient).serviceNames),
	}
	f.add(cmd)
	f.addProcessFlags(cmd, f.run)
	cmd.Flags().IntVar(&f.index, "index", 0, "`NUMBER` of the replica, as skep ps shows it")
	cmd.Flags().BoolVarP(&f.detach, "detach", "d", false, "start COMMAND, and do not wait for it")
	return cmd
}

func (f *execFlags) run(cmd *cobra.Command, args []string) (code int, _ error) {
	if len(args) < 2 || len(withoutDashes(args[1:])) == 0 {
		return 0, command.Usagef("give a service and a command")
	}
	if cmd.Flags().Changed("index") && f.index < 1 {
		return 0, command.Usagef("--index needs the number of a replica, which begins at 1")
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
	task, err := api.runningTask(cmd.Context(), service, f.index)
	if err != nil {
		return 0, err
	}
	c, hasTTY := f.streams(cmd, api.Client)
	options := client.ExecCreateOptions{
		Cmd: withoutDashes(args[1:]), Env: f.environment(), User: f.user, WorkingDir: f.workingDir, TTY: hasTTY && !f.detach,
	}
	if f.detach {
		return 0, c.ExecDetached(cmd.Context(), containerOf(service, task), options)
	}
	return c.Exec(cmd.Context(), containerOf(service, task), options)
}

// containerOf returns the name of a task's container. A task that is not healthy yet has not reported its ID.
func containerOf(s swarm.Service, t extension.Task) string {
	if t.Slot == 0 && s.Spec.Mode.ReplicatedJob == nil {
		return s.Spec.Name + "." + t.NodeID + "." + t.ID
	}
	return cmp.Or(cmp.Or(t.Status.ContainerStatus, &swarm.ContainerStatus{}).ContainerID, fmt.Sprintf("%s.%d.%s", s.Spec.Name, t.Slot, t.ID))
}

// runningTask returns a task of a service with a running container. slot is 0 for any. It prefers a task that is healthy.
func (c *stackClient) runningTask(ctx context.Context, s swarm.Service, slot int) (extension.Task, error) {
	tasks, nodes, err := c.tasksAndNodes(ctx, s)
	if err != nil {
		return extension.Task{}, err
	}
	for _, state := range []swarm.TaskState{swarm.TaskStateRunning, swarm.TaskStateStarting} {
		i := slices.IndexFunc(tasks, func(t extension.Task) bool {
			isReachable := nodes[t.NodeID].Status.State != swarm.NodeStateDown
			return t.Status.State == state && progress.IsLive(t) && isReachable && (slot == 0 || t.Slot == slot)
		})
		if i >= 0 {
			return tasks[i], nil
		}
	}
	problem := "service " + s.Spec.Name + " has no running task; see skep ps " + s.Spec.Name
	if skeplabel.HasStop(s.Spec.Labels) {
		problem = "service " + s.Spec.Name + " is stopped; start it with skep start " + s.Spec.Name
	} else if slot != 0 {
		problem = fmt.Sprintf("replica %d of service %s does not run; see skep ps %[2]s", slot, s.Spec.Name)
	}
	return extension.Task{}, errors.New(problem + ", or use a new container with skep run")
}
