// Ui measures what skep ui costs a manager while it measures the use of containers.
//
//	make setup-tests build; sudo go run ./bench/ui
//
// It starts a lab with one manager and one worker of skep, and a service with idle tasks. It then reads from
// /proc the processor time of skep and of the engine (dockerd, containerd and its shims) on both machines: without
// skep ui, with it, and with its first page open, which lets skep doctor examine the swarm.
//
// The goal is less than 2 % of one processor more on the manager, for 200 tasks. From 20 tasks on, the rate of
// requests is the same. The lab is removed at the end.
package main

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/lib/backoff"
)

const (
	image = "hello:1"
	// settleTime is the time between a change and the next measurement.
	settleTime = 10 * time.Second
	// reloadInterval is how often the first page is requested, as a browser receives it while nothing changes.
	reloadInterval = 30 * time.Second
)

func main() {
	var b bench
	flag.IntVar(&b.tasks, "tasks", 200, "number of tasks, at most 360")
	flag.DurationVar(&b.duration, "time", 2*time.Minute, "length of each measurement")
	flag.StringVar(&b.exe, "skep", "bin/skep", "the skep executable to measure (make build)")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := b.run(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench/ui:", err)
		os.Exit(1)
	}
}

type bench struct {
	tasks    int
	duration time.Duration
	exe, dir string
	swarm    *labswarm.Swarm
	browser  http.Client
}

func (b *bench) run(ctx context.Context) (err error) {
	if b.tasks < 2 || b.duration < reloadInterval {
		return fmt.Errorf("-tasks must be at least 2, and -time at least %s", reloadInterval)
	}
	if b.exe, err = filepath.Abs(b.exe); err != nil {
		return err
	}
	if b.dir, err = os.MkdirTemp("", "bui"); err != nil {
		return err
	}
	b.swarm, err = labswarm.Start(ctx, labswarm.Config{Name: "bui", Exe: b.exe, Dir: b.dir, Workers: 1})
	defer func() { err = errors.Join(err, b.swarm.Remove(), os.RemoveAll(b.dir)) }()
	if err != nil {
		return err
	}
	if err := b.createService(ctx); err != nil {
		return err
	}
	fmt.Printf("| %d tasks | manager's skep | its engine | worker's skep | its engine |\n", b.tasks)
	fmt.Println("|---|---|---|---|---|")
	if err := b.measure(ctx, "without `skep ui`", ""); err != nil {
		return err
	}
	ui := exec.CommandContext(ctx, b.exe, "ui", "--host", b.swarm.Hosts[0], "--no-browser")
	output, err := ui.StdoutPipe()
	if err != nil {
		return err
	}
	ui.Stderr = ui.Stdout
	if err := ui.Start(); err != nil {
		return err
	}
	defer func() {
		_ = ui.Process.Signal(syscall.SIGTERM) // fails only if it has ended
		_ = ui.Wait()
	}()
	if err := b.measure(ctx, "with `skep ui`", ""); err != nil {
		return err
	}
	home, err := b.logIn(ctx, output)
	if err != nil {
		return err
	}
	if err := b.measure(ctx, "with its first page open", home); err != nil {
		return err
	}
	page, _, err := b.get(ctx, home+"services/idle")
	if want := fmt.Sprintf("by %d containers", b.tasks); err == nil && strings.Count(page, want) != 2 {
		return errors.New("skep ui has not measured all tasks, so the figures are too low")
	}
	return err
}

func (b *bench) createService(ctx context.Context) error {
	if _, err := labswarm.HelloLayer(ctx, b.dir); err != nil {
		return err
	}
	program, err := os.ReadFile(filepath.Join(b.dir, "hello"))
	if err != nil {
		return err
	}
	tar := filepath.Join(b.dir, "hello.tar")
	if err := labtest.SaveImage(tar, map[string][]byte{"hello": program}, image); err != nil {
		return err
	}
	if err := b.swarm.Lab.Load(ctx, tar); err != nil {
		return err
	}
	_, err = b.swarm.Docker(ctx, "service", "create", "--quiet", "--name", "idle", "--no-resolve-image",
		"--replicas", strconv.Itoa(b.tasks), "--entrypoint", "/hello", image)
	return err
}

// logIn opens the link that skep ui has printed, and returns the address of the first page.
func (b *bench) logIn(ctx context.Context, output io.Reader) (home string, err error) {
	if b.browser.Jar, err = cookiejar.New(nil); err != nil {
		return "", err
	}
	pattern := regexp.MustCompile(`http://127\.0\.0\.1:\S+`)
	for lines := bufio.NewScanner(output); lines.Scan(); {
		if link := pattern.FindString(lines.Text()); link != "" {
			_, header, err := b.get(ctx, link)
			origin, _, _ := strings.Cut(link, "/?")
			_, path, _ := strings.Cut(header.Get("Refresh"), "url=")
			return origin + path, err
		}
	}
	return "", errors.New("skep ui has printed no link")
}

// get returns a page and its header.
func (b *bench) get(ctx context.Context, address string) (page string, header http.Header, err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, address, http.NoBody)
	if err != nil {
		return "", nil, err
	}
	resp, err := b.browser.Do(r)
	if err != nil {
		return "", nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return "", nil, fmt.Errorf("skep ui answers with %s", resp.Status)
	}
	text, err := io.ReadAll(io.LimitReader(resp.Body, 16<<20))
	return string(text), resp.Header, err
}

// measure prints a row. Meanwhile it requests a page at intervals, unless its address is empty.
func (b *bench) measure(ctx context.Context, name, page string) error {
	if err := backoff.Sleep(ctx, settleTime); err != nil {
		return err
	}
	before, err := b.threadTimes()
	if err != nil {
		return err
	}
	began := time.Now()
	for time.Since(began) < b.duration {
		if page != "" {
			if _, _, err := b.get(ctx, page); err != nil {
				return err
			}
		}
		if err := backoff.Sleep(ctx, min(reloadInterval, b.duration-time.Since(began))); err != nil {
			return err
		}
	}
	after, err := b.threadTimes()
	if err != nil {
		return err
	}
	var columns [4]time.Duration
	for t, used := range after {
		columns[t.column] += used - before[t]
	}
	fmt.Printf("| %s |", name)
	for _, used := range columns {
		fmt.Printf(" %.2f %% |", 100*used.Seconds()/time.Since(began).Seconds())
	}
	fmt.Println()
	return nil
}

// thread is a thread of skep or of an engine.
type thread struct {
	file   string
	column int
}

// threadTimes returns processor times. The processes of a machine are those in the PID namespace of its engine;
// containers have their own.
func (b *bench) threadTimes() (map[thread]time.Duration, error) {
	machines, err := b.swarm.Lab.Status()
	if err != nil {
		return nil, err
	}
	columns := map[string]int{}
	for i, m := range machines {
		namespace, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/pid", m.PID))
		if err != nil {
			return nil, err
		}
		columns[namespace] = 2 * i
	}
	times := map[thread]time.Duration{}
	processes, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
	for _, dir := range processes {
		namespace, _ := os.Readlink(dir + "/ns/pid") // empty if the process has ended
		column, ok := columns[namespace]
		if !ok {
			continue
		}
		if exe, _ := os.Readlink(dir + "/exe"); filepath.Base(exe) != filepath.Base(b.exe) {
			column++
		}
		files, _ := filepath.Glob(dir + "/task/*/schedstat")
		for _, file := range files {
			var used time.Duration
			text, _ := os.ReadFile(file) // empty if the thread has ended
			if _, err := fmt.Sscan(string(text), &used); err == nil {
				times[thread{file, column}] = used
			}
		}
	}
	if len(times) == 0 {
		return nil, errors.New("this kernel has no schedstat in /proc")
	}
	return times, nil
}
