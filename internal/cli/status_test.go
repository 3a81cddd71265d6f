package cli_test

import (
	"fmt"
	"strings"
	"testing"
)

// statusOf returns a status with two stacks, and further fields.
func statusOf(fields string) string {
	const stack = `{"Name":%q,"Release":{"Text":%q},"Tasks":{"Text":%q},"Homes":[%q],"Protection":{"Text":%q},"Saved":{"Text":%q}}`
	shop := fmt.Sprintf(stack, "shop", "12", "5/5", "n1", "back in 20s, loses 1s", "3h ago, tested 2d ago")
	blog := fmt.Sprintf(stack, "blog", "3", "2/2", "n2", "STAYS DOWN: no standby", "NONE")
	return `{"Nodes":[{}],"Machines":{"Text":"3 of 3 machines"},"Disk":{"Text":"n2, 71%"},"Messages":{"Text":"NONE"},` +
		`"Stacks":[` + shop + `,` + blog + `]` + fields + `}`
}

func TestStatus_fitsInto80Columns(t *testing.T) {
	useManager(t, map[string]string{"/skep/status": statusOf("")})
	const want = `STACK   DEPLOY   TASKS   HOME   IF ITS HOME DIES         SNAPSHOT
shop    12       5/5     n1     back in 20s, loses 1s    3h ago, tested 2d ago
blog    3        2/2     n2     STAYS DOWN: no standby   NONE

3 of 3 machines. Fullest disk: n2, 71%. Messages: NONE
`
	if code, out, errs := skep("status"); code != 0 || out != want {
		t.Errorf("status %d:\n%s%s", code, out, errs)
	}

	useManager(t, map[string]string{"/skep/status": strings.Replace(statusOf(""), `"n1"`, `"database-1.frankfurt.example.com"`, 1)})
	_, out, _ := skep("status")
	for line := range strings.Lines(out) {
		if len(line) > 81 {
			t.Errorf("too wide:\n%s", out)
		}
	}
}

func TestStatus_saysHowManyFaultsItLeavesOut(t *testing.T) {
	faults := `,"Faults":[{"Cause":"One."},{"Cause":"Two."},{"Cause":"Three."},{"Cause":"Four."},{"Cause":"Five."}]`
	useManager(t, map[string]string{"/skep/status": statusOf(faults)})
	if _, out, _ := skep("status"); !strings.HasSuffix(out, "- Three.\n- and 2 more\n") {
		t.Errorf("got:\n%s", out)
	}
}

func TestStatus_beginsWithWhatIsDownAndHasTheExitStatusOfTheDoctor(t *testing.T) {
	const outage = `,"Outages":[{"Name":"blog","Cause":"its data is away","Ways":[{"Text":"go back","Command":"skep snapshot restore blog"}]}]`
	const want = "blog is down, and does not return by itself: its data is away.\nYou can go back:\n  skep snapshot restore blog\n\nSTACK"
	for _, faults := range []string{`,"Faults":[{"Cause":"Node n2 is down."}]`, `,"HiddenFaults":1`} {
		useManager(t, map[string]string{"/skep/status": statusOf(outage + faults)})
		if code, out, errs := skep("status"); code != 1 || !strings.HasPrefix(out, want) || !strings.Contains(out, "has 1 fault") {
			t.Errorf("status %d:\n%s%s", code, out, errs)
		}
		if code, out, _ := skep("status --json shop"); code != 1 || strings.Contains(out, "blog") {
			t.Errorf("status %d:\n%s", code, out)
		}
	}
}
