package actions

import (
	"context"
	"net/url"

	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

func failOverStack(_ context.Context, t *target) (*plan, error) {
	p := &plan{Title: "Fail over " + t.id, Button: "Fail over, and lose the later writes"}
	data := t.view.DataOf(t.id)
	for _, v := range data.Lost {
		for _, way := range v.Ways {
			if way.Kind == volumestatus.Failover {
				p.Effects = append(p.Effects, "The data "+v.Problem()+". The stack will "+way.Text+".")
				p.Warn = append(p.Warn, "Make sure that "+v.Current.Node.String()+" is off. If it is only cut off, "+
					"its services go on writing, and those writes are lost too. If you can bring it back instead, nothing is lost.")
			}
		}
	}
	if p.State = fingerprint(p.Effects); !data.CanFailOver {
		p.Refused = "A failover needs a home that is lost, and a complete standby on a node that is up. For directories, it needs an admin."
	}
	p.apply = func(ctx context.Context, _ url.Values) ([]string, error) {
		_, err := t.api.FailOverStack(ctx, t.id)
		return nil, err
	}
	return p, nil
}
