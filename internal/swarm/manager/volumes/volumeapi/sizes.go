package volumeapi

import (
	"context"
	"slices"
	"time"

	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

const (
	// measureTimeout limits the time for all sizes of one list.
	measureTimeout = 10 * time.Second
	// maxMeasuredNodes is how many nodes measure at a time. Each measures one volume after the other.
	maxMeasuredNodes = 64
)

// measure sets the sizes of the copies in list that their nodes report within measureTimeout.
func (s *Server) measure(ctx context.Context, list []*volumestatus.Volume, known map[string]localvolume.Inventory) {
	type target struct {
		volume string
		copy   *volumestatus.Copy
	}
	byNode := map[string][]target{}
	for _, v := range list {
		add := func(name string, c *volumestatus.Copy) {
			if c != nil && !c.Node.Down && known[c.Node.ID].Answers {
				byNode[c.Node.ID] = append(byNode[c.Node.ID], target{name, c})
			}
		}
		for _, c := range slices.Concat([]*volumestatus.Copy{v.Current}, v.Copies, v.Unrecorded) {
			add(v.Name, c)
		}
		for _, c := range v.Renamed {
			add(c.Place, c)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()
	var measuring panics.WaitGroup
	defer measuring.Wait()
	slots := make(chan struct{}, maxMeasuredNodes)
	for nodeID, targets := range byNode {
		slots <- struct{}{}
		measuring.Go(func() {
			defer func() { <-slots }()
			for _, t := range targets {
				if ctx.Err() != nil {
					return
				}
				usage, err := s.engines.Usage(ctx, nodeID, t.volume, 0)
				if err == nil && usage.Exists {
					t.copy.Size = &usage.Bytes
				}
			}
		})
	}
}
