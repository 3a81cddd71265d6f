package ledger_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/skep/skep/internal/swarm/model/doctorreport"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/ops/notify/ledger"
	"github.com/skep/skep/internal/testing/longtest"
)

const tick = 15 * time.Second
const minute = time.Minute

var start = time.Date(2027, 1, 1, 3, 0, 0, 0, time.UTC)

// history passes its ledger through JSON after each report, as if the leader changed each time.
type history struct {
	stored  []byte
	elapsed time.Duration
}

func (h *history) step(report doctorreport.Report) string {
	var old ledger.Ledger
	_ = json.Unmarshal(h.stored, &old)
	next, text := ledger.Decide(old, report, start.Add(h.elapsed))
	h.stored, _ = json.Marshal(next)
	h.elapsed += tick
	return text
}

func scopeOf(name string) finding.Scope {
	return finding.Scope{Kind: finding.InService, Owner: finding.OfService(name)}
}

// faults returns a report in which some of the services a, b and c have a fault, and the others are well.
func faults(names ...string) (r doctorreport.Report) {
	for _, name := range []string{"a", "b", "c"} {
		r.Coverage.Record(scopeOf(name), !slices.Contains(names, name))
	}
	for _, name := range names {
		r.Findings = append(r.Findings, finding.Finding{Subject: name, Cause: name, Scope: scopeOf(name)})
	}
	return r
}

func only(f finding.Finding) doctorreport.Report {
	f.Scope = scopeOf("a")
	return doctorreport.Report{Findings: []finding.Finding{f}}
}

// shorten reduces the first line of an ending to the name of its service.
func shorten(text string) string {
	return strings.NewReplacer("The service ", "", " works again.", "").Replace(text)
}

func TestDecide_announces(t *testing.T) {
	type phases = []struct {
		lasts  time.Duration
		report doctorreport.Report
	}
	a := faults("a")
	none := faults()
	reboot := only(finding.Finding{Cause: "a", Since: start, IsReboot: true})
	since := func(d time.Duration) doctorreport.Report {
		return only(finding.Finding{Cause: "a", Since: start.Add(d)})
	}
	event := func(d time.Duration) doctorreport.Report {
		return doctorreport.Report{Notes: []finding.Finding{{Cause: "e", Since: start.Add(d), IsEvent: true}, {Cause: "advice"}}}
	}
	included := faults()
	included.Included = []string{a.Findings[0].Key()}
	removed := doctorreport.Report{Coverage: finding.Coverage{Owners: map[string]bool{}}}
	for name, c := range map[string]struct {
		phases phases
		want   string
	}{
		"no short fault":           {phases{{2 * minute, a}, {tick, none}, {2 * minute, a}}, ""},
		"the start and the end":    {phases{{5 * minute, a}}, "2m0s Fault: a; 6m0s Resolved: a"},
		"no short gap":             {phases{{3 * minute, a}, {minute, none}, {minute, a}}, "2m0s Fault: a; 6m0s Resolved: a"},
		"an old fault soon":        {phases{{minute, since(-time.Hour)}}, "30s Fault: a; 2m0s Resolved: a"},
		"despite a wrong clock":    {phases{{3 * minute, since(time.Hour)}}, "2m0s Fault: a; 4m0s Resolved: a"},
		"no reboot":                {phases{{6 * minute, reboot}, {2 * tick, since(0)}}, ""},
		"a reboot that never ends": {phases{{20 * minute, reboot}}, "10m30s Fault: a; 21m0s Resolved: a"},
		"each event once":          {phases{{minute, event(0)}, {minute, none}, {23 * time.Hour, event(0)}, {tick, event(time.Hour)}}, "0s Event: e; 23h2m0s Event: e"},
		"faults of one time together": {
			phases{{2 * tick, a}, {4 * minute, faults("a", "b")}, {2 * tick, faults("b")}},
			"2m0s Fault: a Fault: b; 5m30s Resolved: a Resolved: b",
		},
		"one reminder a day": {
			phases{{time.Hour, a}, {30 * time.Hour, faults("a", "b")}},
			"2m0s Fault: a; 1h2m0s Fault: b; 24h2m0s Reminder: a Reminder: b; 31h1m0s Resolved: a Resolved: b",
		},
		"little of a flapping fault": {
			slices.Repeat(phases{{3 * minute, a}, {3 * minute, none}}, 100),
			"2m0s Fault: a; 4m0s Resolved: a; 8m0s Fault: a; 10h27m0s Resolved: a",
		},
		"no end while another fault includes it": {
			phases{{3 * minute, a}, {time.Hour, included}},
			"2m0s Fault: a; 1h4m0s Resolved: a",
		},
		"an event before a fault": {
			phases{{2 * minute, a}, {tick, doctorreport.Report{Findings: a.Findings, Notes: []finding.Finding{{Subject: "z", Cause: "e", IsEvent: true}}}}},
			"2m0s Event: e Fault: a; 3m15s Resolved: a",
		},
		"no end while its check is skipped": {
			phases{{3 * minute, only(finding.Finding{Node: "n2", Cause: "full"})}, {25 * time.Hour, doctorreport.Report{}}},
			"2m0s Fault: n2: full; 24h2m0s Reminder: Not known to be over: n2: full; 25h4m0s Resolved: a",
		},
		"no end after a glimpse": {
			phases{{3 * minute, a}, {tick, none}, {time.Hour, doctorreport.Report{}}},
			"2m0s Fault: a; 1h4m15s Resolved: a",
		},
		"a removal as such": {
			phases{{3 * minute, a}, {2 * minute, removed}},
			"2m0s Fault: a; 4m0s Resolved: a was removed, or is no longer meant to run.",
		},
	} {
		t.Run(name, func(t *testing.T) {
			var h history
			var got []string
			for _, p := range append(c.phases, phases{{time.Hour, none}}...) {
				for range p.lasts / tick {
					summary := h.elapsed.String()
					if text := shorten(h.step(p.report)); text != "" {
						for paragraph := range strings.SplitSeq(text, "\n\n") {
							summary += " " + strings.Split(paragraph, "\n")[0]
						}
						got = append(got, summary)
					}
				}
			}
			if got := strings.Join(got, "; "); got != c.want {
				t.Errorf("got  %s\nwant %s", got, c.want)
			}
		})
	}
}

func TestDecide_tellsTheTruthOnceAndInTime(t *testing.T) {
	names := []string{"a", "b", "c"}
	longtest.Check(t, func(t *rapid.T) {
		var h history
		isOpen := map[string]bool{}
		present := map[string]time.Duration{}
		absent := map[string]time.Duration{}
		run := func(current, skipped []string, ticks int) {
			report := faults(current...)
			for _, name := range skipped {
				delete(report.Coverage.Verdicts, scopeOf(name))
			}
			for range ticks {
				text := shorten(h.step(report))
				for _, name := range names {
					switch {
					case slices.Contains(current, name):
						present[name] += tick
						absent[name] = 0
					case slices.Contains(skipped, name):
						present[name] = 0
						absent[name] = 0
					default:
						present[name] = 0
						absent[name] += tick
					}
					begins := strings.Contains(text, "Fault: "+name)
					ends := strings.Contains(text, "Resolved: "+name)
					if begins && (isOpen[name] || present[name] <= minute) || ends && (!isOpen[name] || absent[name] <= tick) {
						t.Fatalf("wrong about %s: %s", name, text)
					}
					isOpen[name] = begins || isOpen[name] && !ends
					if !isOpen[name] && present[name] > 2*minute || isOpen[name] && absent[name] > 30*minute {
						t.Fatalf("silent about %s", name)
					}
				}
			}
		}
		for range rapid.IntRange(1, 20).Draw(t, "phases") {
			some := rapid.SliceOfN(rapid.SampledFrom(names), 0, 4)
			run(some.Draw(t, "faults"), some.Draw(t, "skipped"), rapid.IntRange(1, 30).Draw(t, "ticks"))
		}
		if run(nil, nil, 250); string(h.stored) != "{}" {
			t.Fatalf("the ledger keeps %s", h.stored)
		}
	})
}

func TestDecide_endsTheEntriesOfVersion040(t *testing.T) {
	const entry = `{"Cause":"It is bad.","Since":"2027-01-01T02:00:00Z","Seen":"2027-01-01T02:00:00Z","Announced":"2027-01-01T02:02:00Z"}`
	for key, c := range map[string]struct {
		well finding.Scope
		want string
	}{
		"replicas///service web":         {scopeOf("web"), "The service web works again."},
		"node/n4//node id4":              {finding.Scope{Kind: finding.InPresence, Owner: "node id4", Node: "n4"}, "Node n4 is back."},
		"volume///standby of stack shop": {finding.Scope{Kind: finding.InStandby, Owner: "stack shop"}, "The standby of stack shop is up to date."},
		"disk/n3///run/skep":             {finding.Scope{Kind: finding.InDisk, Node: "n3", Part: "/run/skep"}, "The disk with /run/skep on n3 has room again."},
		"log/n2//audit log":              {finding.Scope{Kind: finding.InPosts, Node: "n2"}, "One log fault on n2 is over."},
		"snapshot///stack shop":          {finding.Scope{Kind: finding.InStore}, "One snapshot fault is over."},
	} {
		h := history{stored: fmt.Appendf(nil, "{%q:%s}", key, entry)}
		var report doctorreport.Report
		var text string
		for i := range 16 {
			report.Coverage.Record(c.well, i >= 8)
			text += h.step(report)
		}
		want := "Resolved: " + c.want + "\nOver since 2027-01-01 03:02 UTC. The fault was: \"It is bad.\""
		if text != want {
			t.Errorf("%s: got %q, want %q", key, text, want)
		}
	}
}

func TestDecide_limitsTheTextAndTheLedger(t *testing.T) {
	var report doctorreport.Report
	for i := range 2000 {
		cause := "x\nResolved: " + strings.Repeat("é", 500)
		report.Findings = append(report.Findings, finding.Finding{Subject: fmt.Sprint(i), Cause: cause, Remedy: "Run it."})
	}
	var h history
	var all string
	for range 12 {
		all += h.step(report)
	}
	if len(all) > 3600 || len(h.stored) > 400<<10 || strings.Contains(all, "\nResolved") {
		t.Errorf("%d bytes are stored, and %d sent: %s", len(h.stored), len(all), all)
	}
	if !strings.Contains(all, "\nSince 2027-01-01 03:00 UTC. Run it.\n") || !strings.HasSuffix(all, " more: run skep doctor.") {
		t.Errorf("got %s", all)
	}
}

func TestDecide_sendsNoCommandThatDeletesData(t *testing.T) {
	var h history
	var text string
	for range 3 * minute / tick {
		text += h.step(only(finding.Finding{Cause: "An old copy.", Remedy: "Delete /srv/data.", DeletesData: true}))
	}
	if strings.Contains(text, "/srv/data") || !strings.Contains(text, "Run skep doctor") {
		t.Errorf("the message is %q", text)
	}
}

func TestDecide_cutsNoCommandInHalf(t *testing.T) {
	event := finding.Finding{IsEvent: true, Remedy: "Wait; or run skep volume give-up" + strings.Repeat(" data", 200)}
	if text := new(history).step(doctorreport.Report{Notes: []finding.Finding{event}}); !strings.HasSuffix(text, "Wait. skep doctor says more.") {
		t.Errorf("the message is %q", text)
	}
}
