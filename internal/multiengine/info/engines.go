package info

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/docker/go-units"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/multiengine/placement"
	"github.com/skep/skep/internal/multiengine/state"
)

// EnginesPath is the route that serves the result of [Reporter.EngineSummaries].
const EnginesPath = "/skep/engines"

// EngineSummary describes one engine. Its JSON form is part of the API; see docs/reference/api.md.
type EngineSummary struct {
	Addr, Status, Error, ServerVersion string
	UpdatedAt                          time.Time

	// The fields below are zero while the engine is pending.
	ID, Name, OSType, Architecture   string
	Labels                           []string // KEY=VALUE, sorted
	NanoCPUs, ReservedNanoCPUs       int64
	MemoryBytes, ReservedMemoryBytes int64

	Containers, ContainersRunning, ContainersPaused, ContainersStopped, Images int
}

// EngineSummaries returns all engines, in the order of docker info. Callers must not modify them.
func (s *Reporter) EngineSummaries() []*EngineSummary {
	_, statuses := s.engineStatuses()
	all := make([]*EngineSummary, len(statuses))
	for i, status := range statuses {
		all[i] = &status.EngineSummary
	}
	return all
}

// engineStatus is one engine's part of Info.
type engineStatus struct {
	EngineSummary
	rows    [][2]string
	encoded []byte // rows as JSON, without the outer brackets
}

func newEngineStatus(m *state.Member, tasks state.TaskCounts, policy *placement.Policy) *engineStatus {
	id, status := m.Identity(), m.Status()
	e := EngineSummary{Addr: m.Address().String(), Status: status.State.String(), UpdatedAt: status.Updated.UTC()}
	if status.Err != nil {
		e.Error = strings.Join(strings.Fields(status.Err.Error()), " ")
	}
	if id != nil {
		e.ServerVersion = id.ServerVersion
	}
	e.ContainersRunning, e.ContainersPaused, e.ContainersStopped = tasks.Running, tasks.Paused, tasks.Stopped
	e.Containers = tasks.Running + tasks.Paused + tasks.Stopped
	admitted := id != nil && status.State != engine.Pending
	if admitted {
		e.ID, e.Name, e.OSType, e.Architecture, e.Labels = id.ID, id.Name, id.OSType, id.Architecture, id.LabelList()
		node := m.PlacementNode()
		e.NanoCPUs, e.MemoryBytes = policy.Capacity(node)
		e.ReservedNanoCPUs, e.ReservedMemoryBytes = node.UsedCPU, node.UsedMemory
		e.count(m.Engine)
	}
	rows := e.text(admitted, m.Answers())
	return &engineStatus{EngineSummary: e, rows: rows, encoded: encodeRows(rows)}
}

func (e *EngineSummary) count(from *engine.Engine) {
	for _, found := range from.Containers() {
		e.Containers++
		switch st := &found.State; {
		case st.Paused:
			e.ContainersPaused++
		case st.Running || st.Restarting:
			e.ContainersRunning++
		default:
			e.ContainersStopped++
		}
	}
	for _, img := range from.Images().All {
		if slices.ContainsFunc(img.RepoTags, func(tag string) bool { return tag != "<none>:<none>" }) {
			e.Images++
		}
	}
}

// text returns the engine's rows in docker info. If it does not answer, they omit the states of containers.
func (e *EngineSummary) text(admitted, answers bool) [][2]string {
	rows := [][2]string{{" " + cmp.Or(e.Name, "(unknown)"), e.Addr}}
	row := func(isShown bool, key, value string) {
		if isShown {
			rows = append(rows, [2]string{"  └ " + key, value})
		}
	}
	containers := fmt.Sprint(e.Containers)
	if answers {
		containers += fmt.Sprintf(" (%d Running, %d Paused, %d Stopped)",
			e.ContainersRunning, e.ContainersPaused, e.ContainersStopped)
	}
	row(admitted, "ID", e.ID)
	row(true, "Status", e.Status)
	row(admitted, "Containers", containers)
	row(admitted, "Reserved CPUs", formatCPUs(e.ReservedNanoCPUs)+" / "+formatCPUs(e.NanoCPUs))
	row(admitted, "Reserved Memory", binarySize(e.ReservedMemoryBytes)+" / "+binarySize(e.MemoryBytes))
	row(admitted, "Labels", strings.Join(e.Labels, ", "))
	row(e.Error != "", "Error", e.Error)
	row(true, "UpdatedAt", e.UpdatedAt.Format(time.RFC3339))
	row(e.ServerVersion != "", "ServerVersion", e.ServerVersion)
	return rows
}

func encodeRows(rows [][2]string) []byte {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	rawjson.Must(enc.Encode(rows))
	return bytes.Clone(b.Bytes()[len("[") : b.Len()-len("]\n")])
}

// formatCPUs formats nano-CPUs as a number of CPUs.
func formatCPUs(nano int64) string {
	return strings.TrimSuffix(strings.TrimRight(fmt.Sprintf("%.3f", float64(nano)/state.NanoCPU), "0"), ".")
}

// binarySize formats bytes like standalone Swarm, for scripts that parse it: "20 MiB".
func binarySize(bytes int64) string {
	return units.CustomSize("%.4g %s", float64(bytes), 1024, []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB"})
}
