package usage

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/docker/go-units"
)

const (
	// chartWidth and chartHeight are those of the viewBox in section.html.
	chartWidth, chartHeight = 720, 100
	// maxStretch is how many times the highest use a reservation or limit may be to be drawn. Higher ones would
	// flatten the use, so only the legend has them.
	maxStretch = 8
)

// chart is the history of one resource.
type chart struct {
	Name   string
	Now    string // "" if the last round has no figure
	Of     string // what Now is the sum of
	Peak   string
	Scale  [3]string // from the top
	Times  []string  // evenly spread from the left edge to the right
	Whole  shape     // sums of all containers
	Part   shape     // sums that lack some
	Bounds []bound
}

// shape is the data of two SVG paths.
type shape struct{ Line, Area string }

// bound is a reservation or limit.
type bound struct {
	Class, Name string
	Now         string
	Line        string // "" if it is above the scale
}

// resource is processors or memory.
type resource struct {
	name   string
	of     func(point) amount
	format func(float64) string
	// scale returns the top of a chart with this highest value. Its half is a round number, too.
	scale func(float64) float64
}

func resources() []resource {
	return []resource{
		{"CPUs", func(p point) amount { return p.cpus }, formatCPUs, scaleCPUs},
		{"Memory", func(p point) amount { return p.memory }, units.BytesSize, scaleMemory},
	}
}

func formatCPUs(n float64) string {
	if n > 0 && n < 0.001 {
		return "<0.001"
	}
	digits := 1000.0
	if n >= 0.1 {
		digits = 100
	}
	return strconv.FormatFloat(math.Round(n*digits)/digits, 'f', -1, 64)
}

func scaleCPUs(highest float64) float64 {
	power := math.Pow(10, math.Floor(math.Log10(max(highest, 0.01))))
	for _, step := range []float64{1, 2, 4, 6} {
		if step*power >= highest {
			return step * power
		}
	}
	return 10 * power
}

func scaleMemory(highest float64) float64 {
	return math.Exp2(math.Ceil(math.Log2(max(highest, 1<<20))))
}

// window is the time that a chart shows.
type window struct {
	span time.Duration
	end  time.Time // of the chart: a full minute, so that the labels are exact
	now  time.Time // the end of the last round
}

// windowOf returns the shortest window that has all points, so that the first minutes are not a sliver.
func windowOf(first, now time.Time) window {
	w := window{span: retention, end: now.Truncate(time.Minute).Add(time.Minute), now: now}
	for _, span := range []time.Duration{20 * time.Minute, 8 * time.Minute, 4 * time.Minute} {
		if w.end.Sub(first) <= span {
			w.span = span
		}
	}
	return w
}

func (w window) name() string {
	if w.span == time.Hour {
		return "hour"
	}
	return fmt.Sprintf("%.0f minutes", w.span.Minutes())
}

func (w window) x(t time.Time) float64 {
	return min(chartWidth, max(0, chartWidth*(1-float64(w.end.Sub(t))/float64(w.span))))
}

func (w window) times() (all []string) {
	for i := 4; i >= 0; i-- {
		all = append(all, w.end.Add(-time.Duration(i)*w.span/4).Local().Format("15:04"))
	}
	return all
}

// chartOf draws points, of which there is at least one. With hidesSome, no sum is known to be whole.
func chartOf(r resource, kind Kind, points []point, w window, hidesSome bool) chart {
	c := chart{Name: r.name, Times: w.times()}
	var peak float64
	for _, p := range points {
		if a := r.of(p); a.measured > 0 {
			peak = max(peak, a.used)
			c.Peak = r.format(peak)
		}
	}
	last := points[len(points)-1]
	a := r.of(last)
	isCurrent := last.to.Equal(w.now)
	if isCurrent && a.measured > 0 {
		c.Now = r.format(a.used)
		if a.measured < last.containers {
			c.Of = fmt.Sprintf("by %d of %s", a.measured, containers(last.containers))
		} else if kind != Container {
			c.Of = "by " + containers(last.containers)
		}
	}
	highest := peak
	for _, b := range []float64{a.reserved, a.limit} {
		if b <= maxStretch*r.scale(peak) {
			highest = max(highest, b)
		}
	}
	top := r.scale(highest)
	c.Scale = [3]string{r.format(top), r.format(top / 2), "0"}

	used := func(whole bool) func(point) (float64, bool) {
		return func(p point) (float64, bool) {
			a := r.of(p)
			return a.used, a.measured > 0 && whole == (a.measured == p.containers && !hidesSome)
		}
	}
	c.Whole, c.Part = draw(points, w, top, used(true)), draw(points, w, top, used(false))
	addBound := func(class, name string, of func(amount) float64) {
		b := bound{Class: class, Name: name}
		b.Line = draw(points, w, top, func(p point) (float64, bool) {
			value := of(r.of(p))
			return value, value > 0 && value <= top
		}).Line
		if isCurrent && of(a) > 0 {
			if b.Now = r.format(of(a)); of(a) > top {
				b.Now += " (above the scale)"
			}
		}
		if b.Line != "" || b.Now != "" {
			c.Bounds = append(c.Bounds, b)
		}
	}
	limitName := "limit"
	if kind == Node {
		limitName = "capacity"
	}
	addBound("reserved", "reserved", func(a amount) float64 { return a.reserved })
	addBound("limit", limitName, func(a amount) float64 { return a.limit })
	return c
}

// draw returns a step for each point with a value. Steps are joined only if no time is between them.
func draw(points []point, w window, top float64, value func(point) (float64, bool)) shape {
	var line, area, run strings.Builder
	var start, end time.Time
	finish := func() {
		if run.Len() > 0 {
			fmt.Fprintf(&line, "M%.1f %s", w.x(start), run.String()[1:])
			fmt.Fprintf(&area, "M%.1f %d%sV%[2]dZ", w.x(start), chartHeight, run.String())
			run.Reset()
		}
	}
	for _, p := range points {
		v, ok := value(p)
		if !ok {
			continue
		}
		if !p.from.Equal(end) {
			finish()
			start = p.from
		}
		fmt.Fprintf(&run, "V%.1fH%.1f", chartHeight*(1-v/top), w.x(p.to))
		end = p.to
	}
	finish()
	return shape{line.String(), area.String()}
}
