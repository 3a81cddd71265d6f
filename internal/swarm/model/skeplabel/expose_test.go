package skeplabel_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func TestExposeOf_expandsRanges(t *testing.T) {
	spec := service(labels{skeplabel.Expose: "80, 53/udp,65534-65535"})
	if err := skeplabel.CheckService(nil, spec); err != nil {
		t.Fatal(err)
	}
	const want = "[80/tcp 53/udp 65534/tcp 65535/tcp]"
	if got := fmt.Sprint(skeplabel.ExposeOf(spec.GetAnnotations())); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestCheckService_refusesInvalidExposedPorts(t *testing.T) {
	for text, want := range map[string]string{
		"80,":                 `"" is no port`,
		"0":                   `"0" is no port`,
		"8080:80":             `"8080:80" is no port`,
		"80/http":             `"80/http" is no port`,
		"1-65535,1-65535/udp": "more than 65536 ports",
	} {
		spec := service(labels{skeplabel.Expose: text})
		if err := skeplabel.CheckService(nil, spec); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", text, err, want)
		}
		if ports := skeplabel.ExposeOf(spec.GetAnnotations()); ports != nil {
			t.Errorf("%s exposes %d ports", text, len(ports))
		}
	}
}
