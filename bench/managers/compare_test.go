package managers

import (
	"image/png"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// measured returns the results of two runs for each system.
func measured() comparison {
	run := func(seconds, rate, memory float64) result {
		return result{Nodes: 10, Tasks: 100, Services: 2, Managers: "1 × one", Machine: "this one", Figures: []figure{
			{What: "time", Value: seconds, Unit: "s"}, {What: "rate", Value: rate, More: true}, {What: "memory", Value: memory, Unit: "MiB"},
		}}
	}
	return comparison{docker: {run(8, 10, 50), run(12, 20, 60)}, skep: {run(1, 300, 90), run(2, 200, 80)}}
}

func TestBetter_forLowerAndHigherIsBetter(t *testing.T) {
	for _, c := range []struct {
		theirs, ours float64
		more         bool
		want         float64
	}{{10, 2, false, 5}, {2, 10, false, 0.2}, {10, 20, true, 2}, {20, 10, true, 0.5}, {0, 1, false, 0}, {1, 0, false, 0}} {
		if got := better(c.theirs, c.ours, c.more); got != c.want {
			t.Errorf("%v beside %v, more %v: got %v, want %v", c.ours, c.theirs, c.more, got, c.want)
		}
	}
}

func TestComparison_listsFiguresWhereSkepIsNotAhead(t *testing.T) {
	var text strings.Builder
	measured().print(&text)
	for _, want := range []string{
		"| time | 12.0 s (8.00–12.0) | 2.00 s (1.00–2.00) | 6.00 |\n",
		"| rate | 20.0 (10.0–20.0) | 300 (200–300) | 15.0 |\n",
		"| memory | 60.0 MiB (50.0–60.0) | 90.0 MiB (80.0–90.0) | **0.667** |\n",
		"skep is not ahead in:\n\n- memory\n",
	} {
		if !strings.Contains(text.String(), want) {
			t.Errorf("%q is missing in\n%s", want, &text)
		}
	}
}

func TestComparison_ofOneSystemHasNoRatios(t *testing.T) {
	c := measured()
	delete(c, docker)
	var text strings.Builder
	c.print(&text)
	if !strings.Contains(text.String(), "| time |  | 2.00 s (1.00–2.00) |  |\n") || strings.Contains(text.String(), "ahead") {
		t.Errorf("got\n%s", &text)
	}
	if err := c.plot(filepath.Join(t.TempDir(), "none.png")); err != nil {
		t.Error(err)
	}
}

func TestComparison_ofTwoBuildsHasRatios(t *testing.T) {
	var text strings.Builder
	comparison{baseline: measured()[docker], skep: measured()[skep]}.print(&text)
	if !strings.Contains(text.String(), "| the baseline | skep |") || !strings.Contains(text.String(), "| 6.00 |\n") {
		t.Errorf("got\n%s", &text)
	}
}

func TestPlots_areDrawn(t *testing.T) {
	dir := t.TempDir()
	if err := measured().plot(filepath.Join(dir, "compare.png")); err != nil {
		t.Fatal(err)
	}
	of := func(nodes, tasks int, value float64) result {
		r := result{Nodes: nodes, Tasks: tasks}
		for _, a := range axes() {
			for _, what := range a.figures {
				r.Figures = append(r.Figures, figure{What: what, Value: value, Unit: "s"})
			}
		}
		return r
	}
	g := growth{
		"nodes": {skep: {of(100, 1000, 3), of(10, 1000, 2)}, docker: {of(10, 1000, 20)}},
		"tasks": {skep: {of(10, 1000, 2), of(10, 100000, 30)}},
	}
	if err := g.write(dir); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"compare.png", "growth.png"} {
		f, err := os.Open(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if size, err := png.DecodeConfig(f); err != nil || size.Width < 800 {
			t.Errorf("%s is not an image: %v", name, err)
		}
	}
	if text, err := os.ReadFile(filepath.Join(dir, "growth.md")); err != nil || !strings.Contains(string(text), "| skep | 10 | 1000 | 2.00 s |") {
		t.Errorf("got %v and\n%s", err, text)
	}
}

func TestSizes_varyOneAxisAtATime(t *testing.T) {
	got := sizes([]int{10, 100, 1000}, []int{1, 2})
	want := []size{{10, 2, []string{"nodes"}}, {100, 2, []string{"nodes", "tasks"}}, {1000, 2, []string{"nodes"}}, {100, 1, []string{"tasks"}}}
	if !slices.EqualFunc(got, want, func(a, b size) bool {
		return a.nodes == b.nodes && a.tasks == b.tasks && slices.Equal(a.axes, b.axes)
	}) {
		t.Errorf("got %v, want %v", got, want)
	}
	if _, err := numbers("10,,3"); err == nil {
		t.Error("a list with an empty item was accepted")
	}
}

func TestChosen_returnsStepsInTheirFixedOrder(t *testing.T) {
	got, err := chosen("scale,create")
	if err != nil || len(got) != 2 || got[0].name != "create" || got[1].name != "scale" {
		t.Errorf("got %v, %v", got, err)
	}
	for _, list := range []string{"create,nothing", "update"} {
		if _, err := chosen(list); err == nil {
			t.Errorf("the invalid list %q was accepted", list)
		}
	}
}

func TestTiming_returnsValuesOfTheSample(t *testing.T) {
	file := filepath.Join(t.TempDir(), "timing.json")
	if err := writeJSON(file, sample{Prepare: []float64{250}, Start: []float64{1.5}}); err != nil {
		t.Fatal(err)
	}
	timing, err := readTiming(file)
	if err != nil {
		t.Fatal(err)
	}
	if p, s := timing.Prepare().String(), timing.Start().String(); p != "250ms" || s != "1.5ms" || timing.Stop != nil {
		t.Errorf("got %s and %s", p, s)
	}
}
