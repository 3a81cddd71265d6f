package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skep/skep/internal/lab/labtest"
)

// The sizes of files, in bytes.
const (
	largeFile = 64 << 20
	smallFile = 2 << 10
)

// workload is the content of a volume, and what was measured with it.
type workload struct {
	name        string
	files, size int

	direct, relayed, moved []time.Duration
	peak                   [3]int // resident MiB of the daemons on the source, the leader and the target
}

func (b *bench) compare(ctx context.Context) error {
	var all []*workload
	for _, mib := range []int{b.size / 4, b.size} {
		all = append(all, &workload{name: fmt.Sprint(mib, " MiB in files of 64 MiB"), files: mib / 64, size: largeFile})
	}
	for _, files := range []int{b.files / 4, b.files} {
		all = append(all, &workload{name: fmt.Sprint(files, " files of 2 KiB"), files: files, size: smallFile})
	}
	fmt.Println("| | tar, directly | tar through a relay | `skep volume move` | move / relay " +
		"| peak MiB: source, leader, target |\n|---|---|---|---|---|---|")
	for i, w := range all {
		for run := range b.runs {
			if err := b.measure(ctx, w, fmt.Sprintf("data%d-%d", i, run), run); err != nil {
				return err
			}
		}
		ratio := median(w.moved).Seconds() / median(w.relayed).Seconds()
		fmt.Printf("| %s | %s | %s | %s | %.2f | %d, %d, %d |\n",
			w.name, summary(w.direct), summary(w.relayed), summary(w.moved), ratio, w.peak[0], w.peak[1], w.peak[2])
	}
	return nil
}

func median(times []time.Duration) time.Duration {
	return slices.Sorted(slices.Values(times))[len(times)/2]
}

func summary(times []time.Duration) string {
	return fmt.Sprintf("%.1f s (%.1f–%.1f)",
		median(times).Seconds(), slices.Min(times).Seconds(), slices.Max(times).Seconds())
}

// measure creates a volume, and copies it once on each path. The order of the paths changes with each run.
func (b *bench) measure(ctx context.Context, w *workload, volume string, run int) error {
	dir, err := b.createVolume(ctx, w, volume)
	if err != nil {
		return err
	}
	root, err := b.docker(ctx, target, "info", "--format", "{{.DockerRootDir}}")
	if err != nil {
		return err
	}
	copies := filepath.Join(root, "tar-"+volume)
	paths := []struct {
		cmd   *exec.Cmd
		times *[]time.Duration
	}{
		{b.swarm.Lab.Command(ctx, source, b.self, "send", b.address(target), dir, copies+"/direct"), &w.direct},
		{b.swarm.Lab.Command(ctx, source, b.self, "send", b.address(leader), dir, copies+"/relayed"), &w.relayed},
		{b.swarm.Lab.Command(ctx, leader, b.exe, "volume", "move", "-H", b.host(leader), volume, target), &w.moved},
	}
	if _, err := b.takePeakMemory(); err != nil {
		return err
	}
	for i := range paths {
		path := paths[(i+run)%len(paths)]
		if _, err := output(exec.CommandContext(ctx, "sync")); err != nil {
			return err
		}
		began := time.Now()
		if _, err := output(path.cmd); err != nil {
			return err
		}
		*path.times = append(*path.times, time.Since(began))
	}
	peak, err := b.takePeakMemory()
	for i := range peak {
		w.peak[i] = max(w.peak[i], peak[i])
	}
	// Small files stay: ext4 is slow to reuse the inodes of files that were just removed.
	if err != nil || w.size == smallFile {
		return err
	}
	for _, machine := range []string{source, target} {
		if err := b.retryDocker(ctx, machine, "volume", "rm", volume); err != nil {
			return err
		}
	}
	_, err = output(b.swarm.Lab.Command(ctx, target, "rm", "-r", copies))
	return err
}

// createVolume creates a volume on the source that the swarm has a record of, and returns its directory.
func (b *bench) createVolume(ctx context.Context, w *workload, volume string) (dir string, err error) {
	_, err = b.docker(ctx, leader, "service", "create", "--detach", "--no-resolve-image", "--name", volume,
		"--constraint", "node.hostname=="+source, "--mount", "source="+volume+",target=/data",
		image, "/hello")
	if err != nil {
		return "", err
	}
	if err := b.retryDocker(ctx, leader, "top", volume+".1"); err != nil {
		return "", err
	}
	dir, err = b.docker(ctx, source, "volume", "inspect", "--format", "{{.Mountpoint}}", volume)
	if err != nil {
		return "", err
	}
	if _, err := b.docker(ctx, leader, "service", "rm", volume); err != nil {
		return "", err
	}
	_, err = output(b.swarm.Lab.Command(ctx, source, b.self, "fill", dir, strconv.Itoa(w.files), strconv.Itoa(w.size)))
	return dir, err
}

// takePeakMemory returns the most resident MiB of the source, the leader and the target since the last call.
func (b *bench) takePeakMemory() (peak [3]int, err error) {
	for i, machine := range []string{source, leader, target} {
		pid, err := labtest.ServerOf(strings.TrimPrefix(b.host(machine), "unix://"))
		if err != nil {
			return peak, err
		}
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		if err != nil {
			return peak, err
		}
		_, rest, _ := strings.Cut(string(status), "VmHWM:")
		var kib int
		if _, err := fmt.Sscan(rest, &kib); err != nil {
			return peak, err
		}
		peak[i] = kib >> 10
		if err := os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", pid), []byte("5"), 0); err != nil {
			return peak, err
		}
	}
	return peak, nil
}
