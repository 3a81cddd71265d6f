package cli_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli"
	"github.com/skep/skep/internal/cli/command"
)

// skepWithInput returns the exit status and all output of a command that has no terminal.
func skepWithInput(t *testing.T, input string, args ...string) (code int, output string) {
	var out strings.Builder
	code = cli.Run(t.Context(), args, cli.Streams{In: strings.NewReader(input), Out: &out, Err: &out})
	return code, out.String()
}

func hasChanges(api *fakeAPI) bool {
	return slices.ContainsFunc(api.received(), func(request string) bool {
		isRead := strings.HasPrefix(request, "GET") || strings.HasPrefix(request, "HEAD")
		return !isRead && request != "POST /skep/snapshots/restore" // that returns the plan, and comes again after the stack's turn
	})
}

func TestLosingCommands_showTheirPlanAndNeedAYesWithoutATerminal(t *testing.T) {
	for line, plan := range map[string]string{
		"down --volumes":                "Plan for the stack shop",
		"down --volumes --stack shop":   "Plan for the stack shop",
		"volume failover":               "The later writes on n1 are lost",
		"volume failover shop_data":     "The later writes on n1 are lost",
		"volume move --replace data n3": "REPLACED",
		"volume use data n3":            "becomes an older copy",
		"volume give-up data":           "starts empty",
		"volume give-up homeless":       "starts empty",
		"volume import -i a.tar data":   "gets the data of the archive",
		"snapshot restore":              "the plan",
		"snapshot restore --all":        "the plan",
	} {
		for _, tc := range []struct {
			flag, input string
			goesOn      bool
		}{
			{}, {input: "n\n"}, {input: "echo y\ny\n"}, {flag: "--yes=false"}, {flag: "--yes", goesOn: true}, {input: "y\n", goesOn: true},
		} {
			api := inShop(t)
			code, out := skepWithInput(t, tc.input, strings.Fields(line+" "+tc.flag)...)
			isRefused := code == 1 && strings.Contains(out, "add --yes")
			if !strings.Contains(out, plan) || isRefused == tc.goesOn || hasChanges(api) != tc.goesOn {
				t.Errorf("%s with %+v: status %d, requests %q:\n%s", line, tc, code, api.received(), out)
			}
		}
	}
}

func TestVolumeImport_takesNoArchiveForAnAnswer(t *testing.T) {
	api := inShop(t)
	if code, out := skepWithInput(t, "y\nmore", "volume", "import", "data"); code != 1 || !strings.Contains(out, "add --yes") {
		t.Errorf("status %d: %s", code, out)
	}
	wantOnlyReads(t, api)
}

func TestCommandsThatLoseNothing_askOnlyAtATerminal(t *testing.T) {
	for _, line := range []string{"down", "stop", "volume move data n3"} {
		api := inShop(t)
		if _, out := skepWithInput(t, "n\n", strings.Fields(line)...); !hasChanges(api) || strings.Contains(out, "Go on?") {
			t.Errorf("%s: requests %q:\n%s", line, api.received(), out)
		}
	}
}

// A new command with a question has to decide whether it can lose data.
func TestHelp_saysWhichCommandsNeedAYes(t *testing.T) {
	eachCommand(t, cli.Command(), func(t *testing.T, cmd *cobra.Command, line string) {
		canLose := cmd.Flag("yes") != nil && !slices.Contains([]string{"deploy", "rollback", "install"}, line)
		if strings.Contains(cmd.Long, command.LossHelp) != canLose {
			t.Errorf("the command can lose data: %t, but its help is:\n%s", canLose, cmd.Long)
		}
	})
}
