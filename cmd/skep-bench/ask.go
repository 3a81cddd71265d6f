package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"sync"
	"time"

	"github.com/moby/moby/client"
)

// latencies are the durations of the API requests that succeeded.
type latencies struct {
	Reads, Writes []time.Duration
	Failed        int
}

// askPause is the least delay between rounds of requests. It is longer after a slow list, so that the
// requests cause no significant load.
const askPause = 25 * time.Millisecond

// runAsk lists services, and creates and removes a config, until its input ends. It prints an empty line
// when it begins, and the latencies at the end.
func runAsk(ctx context.Context, args []string) error {
	flags := flag.NewFlagSet("skep-bench ask", flag.ContinueOnError)
	host := flags.String("H", "unix:///run/docker.sock", "the manager's socket")
	if err := flags.Parse(args); err != nil {
		return err
	}
	api, err := client.New(client.WithHost(*host))
	if err != nil {
		return err
	}
	defer api.Close()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_, _ = io.Copy(io.Discard, os.Stdin)
	}()
	fmt.Println()
	var seen latencies
	for pause := askPause; ; {
		select {
		case <-time.After(pause):
		case <-ended:
			return json.NewEncoder(os.Stdout).Encode(seen)
		case <-ctx.Done():
			return ctx.Err()
		}
		pause = max(askPause, 4*seen.measure(&seen.Reads, func() error {
			_, err := api.ServiceList(ctx, client.ServiceListOptions{Status: true}) // as docker service ls asks
			return err
		}))
		name := fmt.Sprint(label, "-", time.Now().UnixNano())
		seen.measure(&seen.Writes, func() error {
			_, err := api.ConfigCreate(ctx, client.ConfigCreateOptions{Spec: config(name)})
			return err
		})
		_, _ = api.ConfigRemove(context.WithoutCancel(ctx), name, client.ConfigRemoveOptions{})
	}
}

// measure returns the duration of request, and appends it to into if the request succeeds.
func (a *latencies) measure(into *[]time.Duration, request func() error) time.Duration {
	began := time.Now()
	err := request()
	took := time.Since(began)
	if err != nil {
		a.Failed++
	} else {
		*into = append(*into, took)
	}
	return took
}

// startAsking starts runAsk in another process: in this one, a response would wait behind the
// goroutines of all simulated nodes. stop may be called more than once.
func (l *load) startAsking(ctx context.Context) (stop func() (latencies, error), err error) {
	own, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, own, "ask", "-H", l.api().DaemonHost())
	cmd.Stderr = os.Stderr
	input, inErr := cmd.StdinPipe()
	output, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr); err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	_, _ = output.Read(make([]byte, 1)) // if the process has failed, stop says so
	return sync.OnceValues(func() (seen latencies, err error) {
		input.Close()
		err = json.NewDecoder(output).Decode(&seen)
		return seen, errors.Join(err, cmd.Wait())
	}), nil
}

func (a *latencies) report(l *load) {
	for _, of := range []struct {
		what string
		took []time.Duration
	}{{"docker service ls", a.Reads}, {"docker config create", a.Writes}} {
		if len(of.took) == 0 {
			continue
		}
		slices.Sort(of.took)
		l.record(of.what+" while tasks start: p50", 1000*quantile(of.took, 0.5).Seconds(), "ms", false)
		l.record(of.what+" while tasks start: p99", 1000*quantile(of.took, 0.99).Seconds(), "ms", false)
	}
	if a.Failed > 0 {
		l.record("requests that failed while tasks start", float64(a.Failed), "", false)
	}
}
