package docker

import (
	"cmp"
	"context"
	"maps"

	"github.com/moby/moby/api/types/container"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor/docker/preflight"
)

const (
	// jsonFile is Docker's default log driver, and the only built-in one that fills a disk without a limit.
	jsonFile = "json-file"
	// A log has at most logFiles files of logSize, unless the service or the engine sets a size.
	logFiles = "3"
	logSize  = "20m"
)

// limitLog returns the log configuration of a task's container, with a limit if the log would have none.
func (e *Executor) limitLog(
	ctx context.Context, t *swarmv1.Task, image string, config container.LogConfig,
) (container.LogConfig, error) {
	if cmp.Or(config.Type, jsonFile) != jsonFile || config.Config["max-size"] != "" {
		return config, nil
	}
	info, err := e.settings(ctx)
	if err != nil || cmp.Or(config.Type, info.LoggingDriver) != jsonFile {
		return config, err
	}
	var defaults map[string]string
	if info.LoggingDriver == jsonFile { // the engine's options apply only to its own driver
		defaults, err = e.defaultLogOptions(ctx, t, image)
	}
	if err != nil {
		// The container usually fails for the same reason. If not, a limit is the harmless choice.
		e.log.Debug("cannot read the engine's log options; assuming none for this task", "task", t.GetId(), "err", err)
	}
	if defaults["max-size"] != "" {
		return config, nil
	}
	options := map[string]string{"max-size": logSize, "max-file": cmp.Or(defaults["max-file"], logFiles)}
	maps.Copy(options, config.Config)
	return container.LogConfig{Type: jsonFile, Config: options}, nil
}

// defaultLogOptions returns the log-opts of the engine's configuration. The API shows them only in a container, so
// the first task after each start of the engine creates a probe from its image.
func (e *Executor) defaultLogOptions(ctx context.Context, t *swarmv1.Task, image string) (map[string]string, error) {
	run := cmp.Or(e.engineRun.Load(), newEngineRun())
	select {
	case run.probing <- struct{}{}:
		defer func() { <-run.probing }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if run.logConfig == nil {
		check := preflight.Check{Engine: e.engine.api(), Logger: e.log, ProbeLabels: probeLabels(t)}
		config, err := check.DefaultLogConfig(ctx, image)
		if err != nil {
			return nil, err
		}
		run.logConfig = &config
	}
	return run.logConfig.Config, nil
}
