package cli_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

// runDoctor runs skep doctor against a daemon with this response. With status 0, the daemon does not answer.
func runDoctor(t *testing.T, status int, body, flags string) (code int, out, errs string) {
	daemon := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet || r.URL.Path != "/skep/doctor" {
			t.Errorf("got %s %s", r.Method, r.URL)
		}
		if status == 0 {
			<-r.Context().Done()
			return
		}
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	}))
	defer daemon.Close()
	if status == 0 {
		flags += " --timeout 50ms"
	}
	return skep("doctor -H tcp://" + daemon.Listener.Addr().String() + " " + flags)
}

func doctorReport(findings string) string {
	return `{"Findings":[` + findings + `], "Swarm":true,
		"Notes":[{"Check":"backup","Cause":"No backup.","Remedy":"Make one."}],
		"Unchecked":[{"Check":"engine","Node":"n3","Cause":"No skep.","Remedy":"Look there."}],
		"Nodes":[{"Hostname":"n1","Role":"manager","Examined":true,"Skep":"1.0","Engine":"29.0","Paths":1},
			{"Hostname":"n2","Role":"worker","Examined":true,"Skep":"1.0","Engine":"28.0","Paths":2,"Faulty":true},
			{"Hostname":"n3","Role":"worker"}]}`
}

const deadPath = `{"Check":"path","Node":"n2","Peer":"n1","Cause":"No answer.","Remedy":"Open the port."}`

func TestDoctor_failsExactlyIfThereAreFindings(t *testing.T) {
	for name, c := range map[string]struct {
		status      int
		body, cause string // without a cause, there is no finding
	}{
		"only advice":     {200, doctorReport(""), ""},
		"a fault":         {200, doctorReport(deadPath), "No answer."},
		"no daemon":       {404, `{"message":"page not found"}`, "not that of skep daemon"},
		"a refusal":       {403, `{"message":"denied by a plugin"}`, "denied by a plugin"},
		"a frozen daemon": {0, "", "does not answer"},
		"half a report":   {200, `{"Findings":[`, "no report"},
		"another object":  {200, `{}`, "no report"},
	} {
		t.Run(name, func(t *testing.T) {
			wantCode := min(len(c.cause), 1)
			code, out, _ := runDoctor(t, c.status, c.body, "--json")
			var report struct {
				Findings, Notes []struct{ Check, Cause, Remedy string }
			}
			if err := json.Unmarshal([]byte(out), &report); err != nil || report.Findings == nil || report.Notes == nil {
				t.Fatalf("want both lists (%v): %s", err, out)
			}
			if code != wantCode || len(report.Findings) != wantCode {
				t.Errorf("status %d: %s", code, out)
			}
			for _, f := range report.Findings {
				if !strings.Contains(f.Cause, c.cause) || f.Check == "" || f.Remedy == "" {
					t.Errorf("got %+v", f)
				}
			}
			code, out, _ = runDoctor(t, c.status, c.body, "")
			if code != wantCode || !strings.Contains(out, c.cause) || strings.Contains(out, "No faults") != (code == 0) {
				t.Errorf("status %d without --json: %s", code, out)
			}
		})
	}
}

func TestDoctor_printsTheAnswerFirst(t *testing.T) {
	const want = `shop is down, and returns on n3 in about 40s: its data is on n2, which is down.
The writes after 2027-01-04 01:38:25 UTC will be missing.
There is nothing to do.

Faults:
- n2 path: No answer.
  Open the port.

Not checked:
- n3 engine: No skep.
  Look there.

Advice:
- backup: No backup.
  Make one.

NODE   ROLE      SKEP   ENGINE   PATHS   STATE
n1     manager   1.0    29.0     1       ok
n2     worker    1.0    28.0     2       faulty
n3     worker    -      -        0       not checked
`
	const outages = `{"Outages":[{"Name":"shop","Cause":"its data is on n2, which is down","To":"n3","ReturnsIn":40000000000,
		"LostAfter":"2027-01-04T01:38:25Z"}],`
	if _, out, errs := runDoctor(t, 200, outages+doctorReport(deadPath)[1:], ""); out != want || errs != "skep: 1 fault found\n" {
		t.Errorf("got\n%s%s", out, errs)
	}
}

func TestDoctor_printsTheAgeOfSnapshots(t *testing.T) {
	shop := `"shop":{"Took":17000000000,"Time":"` + time.Now().Add(-5*time.Hour).Format(time.RFC3339) + `"}`
	snapshots := `{"Snapshots":{"new":{},` + shop + `},"Tests":{` + shop + `},`
	_, out, _ := runDoctor(t, 200, snapshots+doctorReport("")[1:], "")
	if !strings.Contains(out, "\n\nSTACK   LAST SNAPSHOT   TESTED\nnew     none            never\nshop    5h ago          5h ago, took 17s\n") {
		t.Errorf("got\n%s", out)
	}
}

func TestDoctor_showsAFailedTestAlsoAfterTestsAreTurnedOff(t *testing.T) {
	tests := `{"Snapshots":{"shop":{}},"Tests":{"shop":{"Time":"2027-01-01T05:00:00Z","FailingSince":"2027-01-02T05:00:00Z"}},`
	_, out, _ := runDoctor(t, 200, tests+doctorReport("")[1:], "")
	if !strings.Contains(out, "\nshop    none            failed\n") {
		t.Errorf("got\n%s", out)
	}
}
