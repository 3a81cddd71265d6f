package networkclient

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/lib/durable"
)

func (s State) ids() []string { return slices.Collect(maps.Keys(s)) }

// save stores the state in a file. It is not synced to disk, and a damaged file is harmless:
// managers send the state again.
func (c *Client) save() {
	c.saved, c.unsaved = time.Now(), false
	if c.cfg.Path == "" {
		return
	}
	all := &skepv1.FollowResponse{Epoch: c.epoch}
	for id, n := range c.state {
		if n.Version == 0 {
			continue
		}
		if n.incoming != nil {
			all.Epoch = "" // the versions are from a previous manager
		}
		all.Networks = append(all.Networks, &skepv1.NetworkUpdate{
			Id: id, Version: n.Version, Complete: true, Settings: n.Settings,
			Members: slices.Collect(maps.Values(n.Members)), Services: slices.Collect(maps.Values(n.Services)), Hosts: slices.Collect(maps.Values(n.Hosts)),
		})
	}
	text, err := proto.Marshal(all)
	if err == nil {
		err = durable.WriteFileNoSync(c.cfg.Path, text)
	}
	if err != nil {
		c.log.Warn("cannot store the state of this node's networks; managers send it again after a restart", "err", err)
	}
}

func (c *Client) restore() {
	if c.cfg.Path == "" {
		return
	}
	text, err := os.ReadFile(c.cfg.Path)
	all := &skepv1.FollowResponse{}
	if err == nil {
		err = proto.Unmarshal(text, all)
	}
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			c.log.Warn("cannot read the stored state of this node's networks; requesting it from a manager", "err", err)
		}
		return
	}
	c.state.apply(all)
	c.epoch = all.GetEpoch()
}
