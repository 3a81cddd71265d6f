// Check runs benchmarks of the managers' most frequent operations, and fails if one of them needs
// more allocations, memory, bytes, messages, requests to engines or virtual time than recorded.
// These are nearly the same on every machine, under load or not. Real times are not compared.
//
//	go run ./bench/check           compare with bench/check/recorded.txt
//	go run ./bench/check -update   record the current figures
//
// The record has the format of `go test -bench`, which benchstat can read.
package main

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
)

// suites are the benchmarks: a pattern, and the number of iterations.
var suites = []struct{ pkg, pattern, times string }{
	{"swarm/manager/store", "Publish/10$|CreateNode|UpdateNode|GroupCommit|Decode", "1000x"},
	{"swarm/manager/orchestrator", "Run_|Reconcile", "1x"},
	{"swarm/manager/scheduler", "Schedule/1000_nodes/10000_tasks|Schedule/100000_nodes|Start", "5x"},
	{"swarm/manager/allocator", "Attach", "100x"},
	{"swarm/manager/dispatcher", "Tasks", "1x"},
	{"swarm/agent", "Heartbeat$", "1000x"},
	{"swarm/agent/executor/docker", "Requests", "20x"},
	{"swarm/manager/networkdb", "NetworkState", "10x"},
	{"swarm/api/swarmapi", "Lists/(service_ls|nodes|node_ps)", "1000x"},
	{"swarm/api/swarmapi", "Lists/(service_ps|progress)", "10x"},
}

// virtualTimeSuites are packages that measure in virtual time. Only tests can do that, so with -figures their
// tests named TestFigures_ print the lines that benchmarks would.
var virtualTimeSuites = []string{"swarm/manager/simulation"}

func main() {
	file := flag.String("file", "bench/check/recorded.txt", "file with the recorded figures")
	update := flag.Bool("update", false, "record the current figures")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, *file, *update); err != nil {
		fmt.Fprintln(os.Stderr, "bench/check:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, file string, update bool) error {
	var out bytes.Buffer
	if err := measure(ctx, io.MultiWriter(&out, os.Stdout)); err != nil {
		return err
	}
	found, err := read(&out, "the benchmarks")
	if err != nil {
		return err
	}
	if update {
		var record bytes.Buffer
		write(&record, found)
		return os.WriteFile(file, record.Bytes(), 0o644)
	}
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	recorded, err := read(f, file)
	if err != nil {
		return err
	}
	worse := compare(recorded, found)
	for _, w := range worse {
		fmt.Println(w)
	}
	if len(worse) > 0 {
		return fmt.Errorf("%d figures are worse than in %s; if they have to be, record them with -update", len(worse), file)
	}
	fmt.Printf("none of %d benchmarks needs more than is recorded\n", len(found))
	return nil
}

// measure runs all suites, and writes what they print to out.
func measure(ctx context.Context, out io.Writer) error {
	for _, s := range suites {
		err := goTest(ctx, out, s.pkg, "-run", "^$", "-bench", s.pattern, "-benchtime", s.times, "-benchmem")
		if err != nil {
			return err
		}
	}
	for _, pkg := range virtualTimeSuites {
		if err := goTest(ctx, out, pkg, "-run", "^TestFigures_", "-v", "-count", "1", "-figures"); err != nil {
			return err
		}
	}
	return nil
}

func goTest(ctx context.Context, out io.Writer, pkg string, flags ...string) error {
	cmd := exec.CommandContext(ctx, "go", append([]string{"test", "./internal/" + pkg, "-cpu", "2"}, flags...)...)
	cmd.Stdout, cmd.Stderr = out, os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("benchmarks of %s: %w", pkg, err)
	}
	return nil
}
