package services

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestResults_showMediansOfWhatWasMeasured(t *testing.T) {
	var r results
	for _, took := range []time.Duration{12, 30, 11} {
		r.add(create100, skep, sample{took: took * time.Second, memory: [kinds]int64{orchestrator: 70 << 20}})
	}
	r.add(create100, engines, sample{took: 10 * time.Second})
	var out strings.Builder
	r.print(&out)
	for _, want := range []string{"| 12.0 s (11.0–30.0) | 10.0 s (10.0–10.0) | 1.20 |", "| 70 MiB |"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is missing in:\n%s", want, &out)
		}
	}
	if strings.Contains(out.String(), nomad.title()) {
		t.Errorf("a system without samples has a column:\n%s", &out)
	}
	file := filepath.Join(t.TempDir(), "services.svg")
	if err := r.draw(file); err != nil {
		t.Fatal(err)
	}
	if picture, _ := os.ReadFile(file); !strings.Contains(string(picture), "12.0   skep") {
		t.Error("the picture lacks skep's median")
	}
}

func TestChoose_refusesUnknownNames(t *testing.T) {
	if got, err := choose("update,create30", allRows()); err != nil || !slices.Equal(got, []row{create30, update}) {
		t.Errorf("got %v, %v", got, err)
	}
	if _, err := choose("skep,k8s", allSystems()); err == nil {
		t.Error("an unknown system was accepted")
	}
}
