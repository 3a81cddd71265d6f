//go:build linux

package swarm_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

const cgroupRoot = "/sys/fs/cgroup"

// cgroup limits a machine of a lab. Its containers are below it, and its daemons in its child "daemons".
// The lab removes it.
type cgroup struct {
	memory, cpuset string // directories; the same with cgroup v2
}

// newCgroup limits a machine to one processor and some bytes of memory, without swap.
func newCgroup(t *testing.T, labName, machine string, bytes int) cgroup {
	t.Helper()
	limit := strconv.Itoa(bytes)
	if _, err := os.Stat(filepath.Join(cgroupRoot, "cgroup.controllers")); err == nil {
		dir := cgroupRoot
		for _, child := range []string{labName, machine, "daemons"} {
			writeSetting(t, dir, "cgroup.subtree_control", "+memory +cpuset")
			dir = makeCgroup(t, dir, child)
		}
		dir = filepath.Dir(dir)
		writeSetting(t, dir, "cpuset.cpus", firstCPU(readSetting(t, dir, "cpuset.cpus.effective")))
		writeSetting(t, dir, "memory.max", limit)
		writeSwapSetting(t, dir, "memory.swap.max", "0")
		return cgroup{memory: dir, cpuset: dir}
	}
	dir := filepath.Join(cgroupRoot, "cpuset")
	cpu, memoryNodes := firstCPU(readSetting(t, dir, "cpuset.cpus")), readSetting(t, dir, "cpuset.mems")
	cpus := map[string]string{labName: readSetting(t, dir, "cpuset.cpus"), machine: cpu, "daemons": cpu}
	for _, child := range []string{labName, machine, "daemons"} {
		dir = makeCgroup(t, dir, child)
		writeSetting(t, dir, "cpuset.cpus", cpus[child])
		writeSetting(t, dir, "cpuset.mems", memoryNodes)
	}
	c := cgroup{memory: makeCgroup(t, cgroupRoot, "memory", labName, machine), cpuset: filepath.Dir(dir)}
	writeSetting(t, c.memory, "memory.use_hierarchy", "1")
	writeSetting(t, c.memory, "memory.limit_in_bytes", limit)
	writeSwapSetting(t, c.memory, "memory.memsw.limit_in_bytes", limit)
	makeCgroup(t, c.memory, "daemons")
	return c
}

// wrap returns a program that runs exe among the daemons of the cgroup, so that all its memory counts.
func (c cgroup) wrap(t *testing.T, exe string) string {
	t.Helper()
	script := fmt.Sprintf(`#!/bin/sh -e
echo 0 > '%s/daemons/cgroup.procs'
echo 0 > '%s/daemons/cgroup.procs'
PATH='%s':$PATH exec '%s' "$@"
`, c.memory, c.cpuset, filepath.Dir(exe), exe)
	path := filepath.Join(t.TempDir(), filepath.Base(exe))
	if err := os.WriteFile(path, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	return path
}

// programs counts the processes in and below a directory of the cgroup, by name.
func (c cgroup) programs(t *testing.T, dir string) map[string]int {
	t.Helper()
	count := map[string]int{}
	for _, pid := range strings.Fields(readAllBelow(t, dir, "cgroup.procs")) {
		if name, err := os.ReadFile("/proc/" + pid + "/comm"); err == nil { // otherwise it has ended
			count[strings.TrimSpace(string(name))]++
		}
	}
	return count
}

// oomKills returns the number of processes that were killed for lack of memory. With cgroup v1, it lacks
// those of removed containers.
func (c cgroup) oomKills(t *testing.T) int {
	t.Helper()
	if c.memory == c.cpuset {
		return sumOf(readSetting(t, c.memory, "memory.events"), "oom_kill")
	}
	return sumOf(readAllBelow(t, c.memory, "memory.oom_control"), "oom_kill")
}

// processMemory returns the bytes that processes use, without files and the kernel's own memory.
func (c cgroup) processMemory(t *testing.T) int {
	t.Helper()
	stat := readSetting(t, c.memory, "memory.stat")
	return sumOf(stat, "anon") + sumOf(stat, "total_rss") // v2 and v1
}

// sumOf adds the numbers of all lines "key number".
func sumOf(text, key string) (sum int) {
	for line := range strings.Lines(text) {
		if value, ok := strings.CutPrefix(strings.TrimSpace(line), key+" "); ok {
			n, _ := strconv.Atoi(value)
			sum += n
		}
	}
	return sum
}

// firstCPU returns the first of a list such as 0-3,8.
func firstCPU(list string) string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == '-' || r == ',' })[0]
}

func makeCgroup(t *testing.T, elements ...string) string {
	t.Helper()
	dir := filepath.Join(elements...)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	return dir
}

func readSetting(t *testing.T, dir, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(text))
}

// readAllBelow joins the files of one name in and below dir.
func readAllBelow(t *testing.T, dir, name string) string {
	t.Helper()
	var all strings.Builder
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		if filepath.Base(path) == name {
			text, _ := os.ReadFile(path) // its container may be gone
			all.Write(text)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return all.String()
}

func writeSetting(t *testing.T, dir, name, value string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, name), []byte(value), 0); err != nil {
		t.Fatal(err)
	}
}

// writeSwapSetting is writeSetting for files that a kernel may lack.
func writeSwapSetting(t *testing.T, dir, name, value string) {
	t.Helper()
	if _, err := os.Stat(filepath.Join(dir, name)); !errors.Is(err, fs.ErrNotExist) {
		writeSetting(t, dir, name, value)
	}
}
