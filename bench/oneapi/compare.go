package oneapi

import (
	"archive/tar"
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/client"
	"golang.org/x/sync/errgroup"

	"github.com/skep/skep/bench/figures"
)

// figure is a duration, optionally with the number of transferred bytes.
type figure struct {
	name string
	do   func(ctx context.Context, api *client.Client) (bytes int64, err error)
	// last is set for slow measurements, which only take place in the last run.
	last bool
	took map[*client.Client][]time.Duration
	size int64
}

const (
	scratch = "/scratch"
	// asked is how often the time to the first byte is measured.
	asked = 50
)

// compare measures and prints all figures. The first of the ways is the engine's own socket.
func (b *bench) compare(ctx context.Context, ways ...*client.Client) error {
	all := []*figure{
		{name: "docker cp to the container", do: b.copyTo},
		{name: "docker cp from the container", do: copyFrom},
		{name: "docker exec, standard input", do: b.execInput},
		{name: "docker logs", do: logs},
		{name: fmt.Sprintf("first byte of docker logs, %d times", asked), do: firstBytes},
		{name: fmt.Sprintf("%d docker exec at a time", b.parallel), do: b.manyExecs, last: true},
	}
	all = slices.DeleteFunc(all, func(f *figure) bool { return !strings.Contains(f.name, b.only) })
	if _, err := b.copyTo(ctx, ways[0]); err != nil {
		return fmt.Errorf("write the file that is copied from the container: %w", err)
	}
	for run := range b.runs + 1 {
		for _, f := range all {
			if f.last && run < b.runs {
				continue
			}
			for i := range ways {
				api := ways[(i+run)%len(ways)] // alternate the order
				began := time.Now()
				size, err := f.do(ctx, api)
				if err != nil {
					return fmt.Errorf("%s: %w", f.name, err)
				}
				if f.took == nil {
					f.took = map[*client.Client][]time.Duration{}
				}
				if run > 0 { // the first run only warms up caches
					f.took[api] = append(f.took[api], time.Since(began))
				}
				f.size = size
			}
		}
	}
	fmt.Printf("medians of %d\n\n", b.runs)
	table := figures.NewTable(os.Stdout, "", "the engine's socket", "through a bare TLS relay", "through a manager")
	for _, f := range all {
		direct := figures.Median(f.took[ways[0]])
		cells := []string{f.name, f.format(direct)}
		for _, api := range ways[1:] {
			took := figures.Median(f.took[api])
			cells = append(cells, fmt.Sprintf("%s (%.0f %% of the speed)", f.format(took), 100*direct.Seconds()/took.Seconds()))
		}
		table.Row(cells...)
	}
	return nil
}

func (f *figure) format(took time.Duration) string {
	switch {
	case f.size > 0:
		return fmt.Sprintf("%.0f MB/s", rate(f.size, took))
	case f.name[0] == 'f':
		return fmt.Sprintf("%.1f ms", milliseconds(took/asked))
	}
	return fmt.Sprintf("%.1f s", took.Seconds())
}

func rate(size int64, took time.Duration) float64 { return float64(size) / 1e6 / took.Seconds() }

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// zeros is the transferred data.
type zeros struct{}

func (zeros) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}

func (b *bench) bytes() int64 { return int64(b.size) << 20 }

func (b *bench) copyTo(ctx context.Context, api *client.Client) (int64, error) {
	var head bytes.Buffer
	if err := tar.NewWriter(&head).WriteHeader(&tar.Header{Name: "scratch", Mode: 0o600, Size: b.bytes()}); err != nil {
		return 0, err
	}
	archive := io.MultiReader(&head, io.LimitReader(zeros{}, b.bytes()+1024))
	_, err := api.CopyToContainer(ctx, box, client.CopyToContainerOptions{DestinationPath: "/", Content: archive})
	return b.bytes(), err
}

func copyFrom(ctx context.Context, api *client.Client) (int64, error) {
	from, err := api.CopyFromContainer(ctx, box, client.CopyFromContainerOptions{SourcePath: scratch})
	if err != nil {
		return 0, err
	}
	defer from.Content.Close()
	return io.Copy(io.Discard, from.Content)
}

func execute(ctx context.Context, api *client.Client, input io.Reader, cmd ...string) (string, error) {
	made, err := api.ExecCreate(ctx, box, client.ExecCreateOptions{AttachStdin: input != nil, AttachStdout: true, Cmd: cmd})
	if err != nil {
		return "", err
	}
	stream, err := api.ExecAttach(ctx, made.ID, client.ExecAttachOptions{})
	if err != nil {
		return "", err
	}
	defer stream.Close()
	if input != nil {
		if _, err := io.Copy(stream.Conn, input); err != nil {
			return "", err
		}
		if err := stream.CloseWrite(); err != nil {
			return "", err
		}
	}
	said, err := io.ReadAll(stream.Reader)
	return string(said), err
}

func (b *bench) execInput(ctx context.Context, api *client.Client) (int64, error) {
	said, err := execute(ctx, api, io.LimitReader(zeros{}, b.bytes()), "tiny", "sum")
	if err == nil && !strings.Contains(said, fmt.Sprint(b.bytes())) {
		err = fmt.Errorf("incomplete transfer: %q", said)
	}
	return b.bytes(), err
}

func logs(ctx context.Context, api *client.Client) (int64, error) {
	all, err := api.ContainerLogs(ctx, talker, client.ContainerLogsOptions{ShowStdout: true, ShowStderr: true, Follow: true})
	if err != nil {
		return 0, err
	}
	defer all.Close()
	return io.Copy(io.Discard, all)
}

func firstBytes(ctx context.Context, api *client.Client) (int64, error) {
	for range asked {
		last, err := api.ContainerLogs(ctx, talker, client.ContainerLogsOptions{ShowStdout: true, ShowStderr: true, Tail: "1"})
		if err != nil {
			return 0, err
		}
		_, err = io.ReadFull(last, make([]byte, 1))
		last.Close()
		if err != nil {
			return 0, err
		}
	}
	return 0, nil
}

func (b *bench) manyExecs(ctx context.Context, api *client.Client) (int64, error) {
	var running errgroup.Group
	for range b.parallel {
		running.Go(func() error {
			said, err := execute(ctx, api, nil, "tiny", "echo", "here")
			if err == nil && !strings.Contains(said, "here") {
				err = fmt.Errorf("unexpected output of an exec: %q", said)
			}
			return err
		})
	}
	return 0, running.Wait()
}
