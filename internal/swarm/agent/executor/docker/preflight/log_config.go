package preflight

import (
	"context"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"
)

// DefaultLogConfig returns the log configuration that the engine gives to a probe of an image. It uses only the
// fields Engine, ProbeLabels and Logger.
func (c Check) DefaultLogConfig(ctx context.Context, image string) (config container.LogConfig, _ error) {
	found, err := c.Engine.ImageInspect(ctx, image)
	if err != nil {
		return config, err
	}
	c.Container = &container.InspectResponse{Image: found.ID, Config: &container.Config{}}
	if found.Config != nil {
		c.Container.Config.Volumes = found.Config.Volumes
	}
	err = c.withProbe(ctx, nil, func(id string) error {
		probe, err := c.Engine.ContainerInspect(ctx, id, client.ContainerInspectOptions{})
		if host := probe.Container.HostConfig; host != nil {
			config = host.LogConfig
		}
		return err
	})
	return config, err
}
