package volumes

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/moby/moby/client"

	"github.com/skep/skep/bench/figures"
	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/bench/process"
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
	table := figures.NewTable(os.Stdout, "", "tar, directly", "tar through a relay", "`skep volume move`",
		"move / relay", "peak MiB: source, leader, target")
	for i, w := range all {
		for run := range b.runs {
			if err := b.measure(ctx, w, fmt.Sprintf("data%d-%d", i, run), run); err != nil {
				return err
			}
		}
		ratio := figures.Median(w.moved).Seconds() / figures.Median(w.relayed).Seconds()
		table.Rowf("%s | %s | %s | %s | %.2f | %d, %d, %d", w.name, figures.Seconds(w.direct, 1),
			figures.Seconds(w.relayed, 1), figures.Seconds(w.moved, 1), ratio, w.peak[0], w.peak[1], w.peak[2])
	}
	return nil
}

// measure creates a volume, and copies it once on each path. The order of the paths changes with each run.
func (b *bench) measure(ctx context.Context, w *workload, volume string, run int) error {
	dir, err := b.createVolume(ctx, w, volume)
	if err != nil {
		return err
	}
	engine, err := b.target.Engine.Info(ctx, client.InfoOptions{})
	if err != nil {
		return err
	}
	copies := filepath.Join(engine.Info.DockerRootDir, "tar-"+volume)
	host := b.leader.API.DaemonHost()
	paths := []struct {
		cmd   *exec.Cmd
		times *[]time.Duration
	}{
		{b.swarm.Lab.Command(ctx, b.source.Name, b.Self, "volumes-send", address(b.target), dir, copies+"/direct"), &w.direct},
		{b.swarm.Lab.Command(ctx, b.source.Name, b.Self, "volumes-send", address(b.leader), dir, copies+"/relayed"), &w.relayed},
		{b.swarm.Lab.Command(ctx, b.leader.Name, b.Skep, "volume", "move", "-H", host, volume, b.target.Name), &w.moved},
	}
	if _, err := b.takePeakMemory(); err != nil {
		return err
	}
	for i := range paths {
		path := paths[(i+run)%len(paths)]
		syscall.Sync()
		began := time.Now()
		if _, err := process.Run(path.cmd); err != nil {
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
	for _, n := range []*labswarm.Node{b.source, b.target} {
		if err := b.swarm.RetryDocker(ctx, "-H", n.API.DaemonHost(), "volume", "rm", volume); err != nil {
			return err
		}
	}
	_, err = process.Run(b.swarm.Lab.Command(ctx, b.target.Name, "rm", "-r", copies))
	return err
}

// createVolume creates a volume on the source that the swarm has a record of, and returns its directory.
func (b *bench) createVolume(ctx context.Context, w *workload, volume string) (dir string, err error) {
	_, err = b.swarm.Docker(ctx, "service", "create", "--detach", "--no-resolve-image", "--name", volume,
		"--constraint", "node.hostname=="+b.source.Name, "--mount", "source="+volume+",target=/data",
		labswarm.Image, labswarm.Program)
	if err != nil {
		return "", err
	}
	if err := b.swarm.RetryDocker(ctx, "top", volume+".1"); err != nil {
		return "", err
	}
	dir, err = b.swarm.Docker(ctx, "-H", b.source.Host(), "volume", "inspect", "--format", "{{.Mountpoint}}", volume)
	if err != nil {
		return "", err
	}
	if _, err := b.swarm.Docker(ctx, "service", "rm", volume); err != nil {
		return "", err
	}
	_, err = process.Run(b.swarm.Lab.Command(ctx, b.source.Name, b.Self, "volumes-fill", dir,
		strconv.Itoa(w.files), strconv.Itoa(w.size)))
	return dir, err
}

// takePeakMemory returns the most resident MiB of the source, the leader and the target since the last call.
func (b *bench) takePeakMemory() (peak [3]int, err error) {
	for i, n := range []*labswarm.Node{b.source, b.leader, b.target} {
		pid, err := labswarm.PID(n.API)
		if err != nil {
			return peak, err
		}
		usage, err := process.UsageOf(pid)
		if err != nil {
			return peak, err
		}
		peak[i] = int(usage.PeakMemory >> 20)
		if err := os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", pid), []byte("5"), 0); err != nil {
			return peak, err
		}
	}
	return peak, nil
}
