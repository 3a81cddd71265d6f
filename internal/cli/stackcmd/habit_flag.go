package stackcmd

import (
	"errors"
	"strconv"

	"github.com/spf13/cobra"
)

// addHabitFlag adds a flag that users of docker type by habit. It describes what the command does anyway, so the value false
// is refused with the given advice.
func addHabitFlag(cmd *cobra.Command, name, advice string) {
	flag := cmd.Flags().VarPF(alwaysTrue{advice}, name, "", "is always true")
	flag.NoOptDefVal = "true"
	flag.Hidden = true
}

// alwaysTrue is the pflag.Value of such a flag.
type alwaysTrue struct{ advice string }

func (alwaysTrue) String() string { return "true" }
func (alwaysTrue) Type() string   { return "bool" }

func (v alwaysTrue) Set(text string) error {
	if isTrue, err := strconv.ParseBool(text); err != nil || isTrue {
		return err
	}
	return errors.New("skep cannot turn that off; " + v.advice)
}
