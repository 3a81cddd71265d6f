package install

import (
	"fmt"
	"slices"
	"strings"

	"github.com/skep/skep/internal/docker/dockerhost"
	"github.com/skep/skep/internal/install/rootshell"
)

// ContextHost returns the host that a docker context is to lead to: the one that it has, if that is a manager.
//
// It refuses a context that leads to another swarm. The usual cause is a user who names only the machine to add, and would get
// a second swarm.
func (p *Plan) ContextHost(c *dockerhost.Context) (string, error) {
	current, _ := rootshell.ParseTarget(c.Host) // zero unless the context uses SSH
	i := slices.IndexFunc(p.Steps, func(step *Step) bool {
		return step.Host.Target.Host == current.Host && step.Host.Target.Port == current.Port
	})
	isSameSwarm := p.SwarmID != "" && c.Description == p.ContextDescription()
	switch {
	case i >= 0 && p.Steps[i].IsManager:
		return p.Steps[i].Host.Target.URL(), nil
	case i >= 0 || isSameSwarm || c.Host == "":
		return p.Manager.Host.Target.URL(), nil
	}
	return "", fmt.Errorf("the docker context %s leads to %s, which is not among these machines. To add machines to that "+
		"swarm, name all its machines too. For another swarm, choose another name with --context", c.Name, c.Host)
}

// ContextDescription returns the description of the swarm's docker context. It identifies the swarm even after the context's
// machine has been removed.
func (p *Plan) ContextDescription() string { return dockerhost.SwarmDescription + p.SwarmID }

// DefaultContext returns the docker context for a user who has named none: the one that skep's other commands use, if an earlier
// run has made it, and otherwise the one named skep.
func DefaultContext(getenv func(string) string) (*dockerhost.Context, error) {
	endpoint, findErr := dockerhost.Find(dockerhost.Options{Getenv: getenv})
	if findErr == nil {
		current, err := dockerhost.ReadContext(endpoint.Context, getenv)
		if err == nil && strings.HasPrefix(current.Description, dockerhost.SwarmDescription) {
			return current, nil
		}
	}
	usual, err := dockerhost.ReadContext(dockerhost.SwarmContext, getenv)
	if err == nil && usual.Host == "" && findErr != nil {
		return nil, findErr // one of several swarms may be meant, which must not get a second context
	}
	return usual, err
}
