package skeplabel

import (
	"strings"
	"testing"
)

func TestParseAutoscale(t *testing.T) {
	for text, want := range map[string]ScalingPolicy{
		"2-10 cpu=70%":        {Min: 2, Max: 10, CPU: 0.7},
		" 1-1  memory=80 ":    {Min: 1, Max: 1, Memory: 0.8},
		"2-4 memory=9% cpu=1": {Min: 2, Max: 4, CPU: 0.01, Memory: 0.09},
	} {
		if got, err := parseAutoscale(text); err != nil || *got != want {
			t.Errorf("%q: got %v, %v, want %v", text, got, err, want)
		}
	}
	for text, want := range map[string]string{
		"":                     "want the fewest and the most replicas",
		"2-10":                 "and their use",
		"cpu=70%":              "want the fewest and the most replicas first",
		"10-2 cpu=70%":         "want the fewest",
		"0-2 cpu=70%":          "want the fewest",
		"2 cpu=70%":            "want the fewest",
		"2-10 cpu=0%":          "want a percentage",
		"2-10 cpu=170%":        "want a percentage",
		"2-10 cpu=NaN":         "want a percentage",
		"2-10 cpu=70% cpu=80%": "each once",
		"2-10 load=3":          "want cpu=70%",
	} {
		if _, err := parseAutoscale(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}
func FuzzParseAutoscale(f *testing.F) {
	f.Add("2-10 cpu=70% memory=80")
	f.Add("1-1 cpu=NaN")
	f.Fuzz(func(t *testing.T, text string) {
		p, err := parseAutoscale(text)
		if err != nil {
			return
		}
		validRange := p.Min >= 1 && p.Min <= p.Max
		if target := max(p.CPU, p.Memory); !validRange || !(target > 0 && target <= 1) {
			t.Errorf("%q is parsed as %+v", text, p)
		}
	})
}
