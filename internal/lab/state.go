package lab

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"slices"

	"github.com/skep/skep/internal/lib/durable"
)

const (
	stateFile    = "state.json"
	stateVersion = 1
)

// state is the persistent state of a lab. Whatever can be observed (running, paused, cut) is not
// stored.
type state struct {
	Version int          `json:"version"`
	Name    string       `json:"name"`
	Subnet  netip.Prefix `json:"subnet"`
	// BootID identifies the boot of the host in which the processes below were started.
	BootID string `json:"bootID"`
	// Machines are sorted by index.
	Machines []machineState `json:"machines"`
}

// machineState is the configuration of a machine and its two main processes.
type machineState struct {
	Name    string   `json:"name"`
	Index   int      `json:"index"`
	Labels  []string `json:"labels"`
	Dockerd string   `json:"dockerd"`
	Flags   []string `json:"flags,omitempty"`
	// Init is pid 1 of the machine, Engine its dockerd; zero if not running.
	Init   process `json:"init"`
	Engine process `json:"engine"`
}

// process identifies a process of the host. Its start time, in clock ticks since boot
// (proc_pid_stat(5)), distinguishes it from a later one with the same pid.
type process struct {
	PID   int    `json:"pid,omitempty"`
	Start uint64 `json:"start,omitempty"`
}

// machine returns the record of the named machine, which the caller may modify.
func (s *state) machine(name string) (*machineState, error) {
	for i := range s.Machines {
		if s.Machines[i].Name == name {
			return &s.Machines[i], nil
		}
	}
	return nil, fmt.Errorf("no machine %q in lab %q; skep lab ls shows them", name, s.Name)
}

// add inserts a machine at its sorted position.
func (s *state) add(m machineState) {
	at, _ := slices.BinarySearchFunc(s.Machines, m.Index, func(e machineState, index int) int { return e.Index - index })
	s.Machines = slices.Insert(s.Machines, at, m)
}

func (s *state) remove(name string) {
	s.Machines = slices.DeleteFunc(s.Machines, func(m machineState) bool { return m.Name == name })
}

func (s *state) names() []string {
	names := make([]string, len(s.Machines))
	for i, m := range s.Machines {
		names[i] = m.Name
	}
	return names
}

// loadState reads a state file. The error is os.ErrNotExist if there is none. Processes from before
// a reboot of the host are dropped.
func loadState(path string) (*state, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read lab state: %w", err)
	}
	var s state
	if err := json.Unmarshal(data, &s); err != nil {
		return nil, fmt.Errorf("lab state %s is damaged (%w): remove this file, then run skep lab down, which finds the rest by name", path, err)
	}
	if s.Version != stateVersion {
		return nil, fmt.Errorf("lab state %s is of version %d, this skep knows %d: run skep lab down with the skep that made it",
			path, s.Version, stateVersion)
	}
	if s.BootID != bootID() {
		for i := range s.Machines {
			s.Machines[i].Init, s.Machines[i].Engine = process{}, process{}
		}
	}
	return &s, nil
}

// save writes the state to path atomically.
func (s *state) save(path string) error {
	s.Version, s.BootID = stateVersion, bootID()
	data, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return fmt.Errorf("encode lab state: %w", err)
	}
	if err := durable.WriteFile(path, append(data, '\n'), 0o644); err != nil {
		return fmt.Errorf("write lab state: %w", err)
	}
	return nil
}

// bootID returns the ID of the host's current boot, or "" if unavailable.
func bootID() string {
	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return ""
	}
	return string(id[:max(0, len(id)-1)])
}
