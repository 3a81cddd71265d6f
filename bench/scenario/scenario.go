// Package scenario has what skep-bench gives each of its scenarios: the paths of the programs, a directory, flags
// and waits.
package scenario

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
)

// Func runs a scenario after its flags are parsed, and prints the figures.
type Func func(context.Context) error

// Env is the environment of a scenario. Its fields are valid during Run.
type Env struct {
	Skep string // the absolute path of the skep executable; empty without SkepFlag
	Self string // the path of this program
	Dir  string // a temporary directory
	// DaemonWrapper is a command line that executes each skep daemon of a lab. It may be empty.
	DaemonWrapper []string
}

// SkepFlag defines the flag -skep.
func (e *Env) SkepFlag(flags *flag.FlagSet) {
	flags.StringVar(&e.Skep, "skep", "bin/skep", "the skep executable to measure (make build)")
}

// Run completes the environment, calls run, and removes the directory.
func (e *Env) Run(ctx context.Context, run Func) (err error) {
	if e.Skep != "" {
		if e.Skep, err = filepath.Abs(e.Skep); err != nil {
			return err
		}
		if _, err := os.Stat(e.Skep); err != nil {
			return fmt.Errorf("%w; run make build, or name the executable with -skep", err)
		}
	}
	if e.Self, err = os.Executable(); err != nil {
		return err
	}
	if e.Dir, err = os.MkdirTemp("", "skb"); err != nil {
		return err
	}
	return errors.Join(run(ctx), os.RemoveAll(e.Dir))
}

// CountVar is like flags.IntVar, but the flag refuses numbers below 1.
func CountVar(flags *flag.FlagSet, count *int, name string, value int, usage string) {
	*count = value
	flags.Func(name, fmt.Sprintf("%s (default %d)", usage, value), func(text string) (err error) {
		*count, err = strconv.Atoi(text)
		if err != nil || *count < 1 {
			return errors.New("not a positive number")
		}
		return nil
	})
}
