package pages

import (
	"slices"
	"time"

	"github.com/skep/skep/internal/ui/model"
)

// timelineSteps is the number of intervals of a timeline.
const timelineSteps = 120

// spans are the lengths that a timeline may have.
var spans = []struct {
	length time.Duration
	name   string
}{
	{15 * time.Minute, "15 minutes"}, {time.Hour, "hour"}, {6 * time.Hour, "6 hours"}, {24 * time.Hour, "24 hours"},
	{7 * 24 * time.Hour, "7 days"}, {30 * 24 * time.Hour, "30 days"}, {365 * 24 * time.Hour, "year"},
}

// timeline is the history of a service.
type timeline struct {
	Span  string // such as "6 hours"
	Lanes []lane
	Ticks []string // times at equal distances
	// Gap says which starts and failures may be missing. It is "" if the totals are exact.
	Gap string
}

// lane has the moments of one kind.
type lane struct {
	Name, Class string
	Total       int
	Bars        []bar
}

// bar is a rectangle in an SVG image that is timelineSteps wide and 10 high.
type bar struct {
	X, Width  int
	Y, Height int
}

// timelineOf returns the shortest timeline with most of what has happened to a service, or nil if that is
// nothing.
func timelineOf(s *model.Service, now time.Time) *timeline {
	starts, failures := s.History.Starts, s.History.Failures
	all := slices.Concat(starts, failures)
	if len(all) == 0 {
		return nil
	}
	span := spans[len(spans)-1]
	for i := len(spans) - 1; i >= 0; i-- {
		if 4*within(all, now, spans[i].length) < 3*len(all) {
			break
		}
		span = spans[i]
	}
	step := span.length / timelineSteps
	end := now.Truncate(step).Add(step)
	start := end.Add(-span.length)
	t := &timeline{Span: span.name, Lanes: []lane{
		{Name: "Last update", Class: "update", Bars: updateBars(s.Update, start, end, step)},
		laneOf("Starts", "start", starts, start, step),
		laneOf("Failures", "failure", failures, start, step),
	}}
	t.Gap = gapOf(s, start)
	format := "15:04"
	if span.length > 24*time.Hour {
		format = "2 Jan"
	}
	for i := range 5 {
		t.Ticks = append(t.Ticks, start.Add(span.length*time.Duration(i)/4).Local().Format(format))
	}
	return t
}

// gapOf returns a sentence on what the history of a service may lack after start, or "".
func gapOf(s *model.Service, start time.Time) string {
	complete := s.History.Complete
	switch {
	case complete.IsZero():
		return "There may have been more: this API reports no changes of tasks, and keeps only the last few."
	case complete.After(start) && complete.After(s.Created):
		since := complete.Local().Format("2 Jan 15:04:05")
		return "All are counted since " + since + ". Before that, there may have been more."
	}
	return ""
}

func within(all []time.Time, now time.Time, d time.Duration) (n int) {
	for _, t := range all {
		if now.Sub(t) < d {
			n++
		}
	}
	return n
}

// laneOf counts moments for each step; the highest bar is where the most are.
func laneOf(name, class string, all []time.Time, start time.Time, step time.Duration) lane {
	var counts [timelineSteps]int
	l, most := lane{Name: name, Class: class}, 1
	for _, t := range all {
		if i := int(t.Sub(start) / step); !t.Before(start) && i < timelineSteps {
			counts[i]++
			l.Total++
			most = max(most, counts[i])
		}
	}
	for i, n := range counts {
		if n > 0 {
			height := max(3, 10*n/most)
			l.Bars = append(l.Bars, bar{X: i, Width: 1, Y: 10 - height, Height: height})
		}
	}
	return l
}

func updateBars(u *model.Update, start, end time.Time, step time.Duration) []bar {
	if u == nil || u.Started.IsZero() || !u.Completed.IsZero() && u.Completed.Before(start) {
		return nil
	}
	from, to := u.Started, u.Completed
	if from.Before(start) {
		from = start
	}
	if to.IsZero() || to.After(end) {
		to = end
	}
	x := int(from.Sub(start) / step)
	return []bar{{X: x, Width: max(1, int(to.Sub(start)/step)-x), Y: 2, Height: 6}}
}
