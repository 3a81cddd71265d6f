package managers

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/skep/skep/bench/figures"
	"github.com/skep/skep/bench/scenario"
)

// axis is a variable of the growth benchmark, with the figures that are plotted over it.
type axis struct {
	name    string
	of      func(result) int
	figures []string
}

func axes() []axis {
	return []axis{
		{"nodes", func(r result) int { return r.Nodes }, []string{joined, joinedBy, atRest, "memory of a manager " + withNodes}},
		{"tasks", func(r result) int { return r.Tasks }, []string{created, createdBy, atRest, "memory of a manager " + withTasks}},
	}
}

// growth has the results by the name of the axis that was varied.
type growth map[string]comparison

// size is a size of the swarm, with the axes for which it is measured.
type size struct {
	nodes, tasks int
	axes         []string
}

// sizes combines each number of nodes with the middle number of tasks, and vice versa.
func sizes(nodes, tasks []int) (all []size) {
	n, t := nodes[len(nodes)/2], tasks[len(tasks)/2]
	for _, number := range nodes {
		s := size{number, t, []string{"nodes"}}
		if number == n {
			s.axes = append(s.axes, "tasks")
		}
		all = append(all, s)
	}
	for _, number := range tasks {
		if number != t {
			all = append(all, size{n, number, []string{"tasks"}})
		}
	}
	return all
}

// numbers parses a list such as 10,100,1000.
func numbers(list string) ([]int, error) {
	var all []int
	for text := range strings.SplitSeq(list, ",") {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 {
			return nil, fmt.Errorf("%q in %q is not a positive number", text, list)
		}
		all = append(all, n)
	}
	return all, nil
}

// NewGrowth defines the flags of the scenario growth, and returns the scenario.
func NewGrowth(flags *flag.FlagSet, env *scenario.Env) scenario.Func {
	t := newTrial(flags, env)
	nodeList := flags.String("nodes", "10,100,1000,3000", "the numbers of nodes, each with the middle number of tasks")
	taskList := flags.String("tasks", "1000,10000,100000", "the numbers of tasks, each with the middle number of nodes")
	add := flags.Bool("add", false, "add to the results of earlier runs in -out")
	flags.IntVar(&t.load.services, "services", 20, "number of services")
	t.load.otherFlags(flags, "create,rest")
	return func(ctx context.Context) error { return t.grow(ctx, *nodeList, *taskList, *add) }
}

func (t *trial) grow(ctx context.Context, nodeList, taskList string, add bool) error {
	nodes, badNodes := numbers(nodeList)
	tasks, badTasks := numbers(taskList)
	if err := errors.Join(badNodes, badTasks, os.MkdirAll(t.out, 0o755)); err != nil {
		return err
	}
	g, file := growth{"nodes": {}, "tasks": {}}, filepath.Join(t.out, "growth.json")
	if add {
		if err := readJSON(file, &g); err != nil {
			return err
		}
	}
	for _, s := range sizes(nodes, tasks) {
		for _, kind := range t.systems {
			fmt.Fprintf(os.Stderr, "%d nodes, %d tasks: %s\n", s.nodes, s.tasks, kind)
			t.load.nodes, t.load.tasks = s.nodes, s.tasks
			seen, err := t.run(ctx, kind)
			if err != nil {
				return fmt.Errorf("%s with %d nodes and %d tasks: %w", kind, s.nodes, s.tasks, err)
			}
			for _, name := range s.axes {
				g[name][kind] = append(g[name][kind], seen)
			}
			if err := writeJSON(file, g); err != nil {
				return err
			}
		}
	}
	return g.write(t.out)
}

// write writes the table and the plot.
func (g growth) write(dir string) error {
	for _, a := range axes() {
		for _, all := range g[a.name] {
			slices.SortFunc(all, func(x, y result) int { return a.of(x) - a.of(y) })
		}
	}
	table, err := os.Create(filepath.Join(dir, "growth.md"))
	if err != nil {
		return err
	}
	g.print(io.MultiWriter(table, os.Stdout))
	return errors.Join(table.Close(), g.plot(filepath.Join(dir, "growth.png")))
}

func (g growth) print(w io.Writer) {
	for _, a := range axes() {
		table := figures.NewTable(w, append([]string{"", "nodes", "tasks"}, a.figures...)...)
		for _, kind := range []string{docker, skep} {
			for _, r := range g[a.name][kind] {
				cells := []string{kind, strconv.Itoa(r.Nodes), strconv.Itoa(r.Tasks)}
				for _, what := range a.figures {
					text := ""
					if f, ok := r.find(what); ok {
						text = f.String()
					}
					cells = append(cells, text)
				}
				table.Row(cells...)
			}
		}
		fmt.Fprintln(w)
	}
}
