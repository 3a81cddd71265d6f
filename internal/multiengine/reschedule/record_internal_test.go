package reschedule

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestReadInspect_keepsOnlyRequestedSettings(t *testing.T) {
	id := strings.Repeat("ab", 32)
	rec := ContainerRecord{ID: id}
	err := rec.readInspect([]byte(`{"Id":"` + id + `","Config":{"Hostname":"abababababab","Image":"busybox","Env":["A=<b>"],"Later":1.50},
		"HostConfig":{"NetworkMode":"` + strings.Repeat("f", 64) + `","New":{"x":1}},
		"NetworkSettings":{"Networks":{
			"front":{"NetworkID":"` + strings.Repeat("f", 64) + `","IPAMConfig":{"IPv4Address":"10.0.0.9"},"Aliases":["www","abababababab"],"IPAddress":"10.0.0.9","MacAddress":"x","Links":null},
			"back":{"NetworkID":"b","DriverOpts":{"k":"v"},"EndpointID":"e"}}}}`))
	if err != nil {
		t.Fatal(err)
	}
	want := `{"Image":"busybox","Env":["A=<b>"],"Later":1.50,"HostConfig":{"NetworkMode":"front","New":{"x":1}}}`
	if diff := cmp.Diff(want, string(rec.Body)); diff != "" {
		t.Error(diff)
	}
	got := map[string]string{}
	for name, raw := range rec.Networks {
		got[name] = string(raw)
	}
	if diff := cmp.Diff(map[string]string{
		"front": `{"IPAMConfig":{"IPv4Address":"10.0.0.9"},"Aliases":["www"]}`, "back": `{"DriverOpts":{"k":"v"}}`,
	}, got); diff != "" {
		t.Error(diff)
	}
}

func TestReadInspect_keepsAddressesOnSwarmNetworksOnlyIfRequested(t *testing.T) {
	inspect := []byte(`{"Config":{"Image":"busybox"},"HostConfig":{},"NetworkSettings":{"Networks":{
		"wide":{"NetworkID":"dwvvpwnjv1gf26pweer9mkgt8","IPAMConfig":{"IPv4Address":"10.0.1.4"}}}}}`)
	for asked, want := range map[string]string{
		`{}`: `{}`,
		`{"IPAMConfig":{"IPv4Address":"10.0.1.4"}}`: `{"IPAMConfig":{"IPv4Address":"10.0.1.4"}}`,
	} {
		rec := ContainerRecord{ID: strings.Repeat("ab", 32), Networks: map[string]json.RawMessage{"wide": json.RawMessage(asked)}}
		for range 2 { // a second inspect gives the same result
			if err := rec.readInspect(inspect); err != nil {
				t.Fatal(err)
			}
		}
		if got := string(rec.Networks["wide"]); got != want {
			t.Errorf("asked for %s, it is remembered as %s", asked, got)
		}
	}
}

func TestReadInspect_takesTheNetworkModeFromTheConnectedNetworks(t *testing.T) {
	for _, c := range []struct{ mode, networks, want string }{
		{"default", `{"bridge":{},"inner":{}}`, "default"},
		{"default", `{"inner":{}}`, "inner"},
		{"bridge", `{}`, "none"},
		{"none", `{"none":{}}`, "none"},
		{"none", `{"inner":{}}`, "inner"},
		{"host", `{"host":{}}`, "host"},
		{"container:db", `{}`, "container:db"},
	} {
		var rec ContainerRecord
		err := rec.readInspect([]byte(`{"Config":{"Image":"busybox"},"HostConfig":{"NetworkMode":"` + c.mode + `"},
			"NetworkSettings":{"Networks":` + c.networks + `}}`))
		if err != nil || !strings.Contains(string(rec.Body), `"NetworkMode":"`+c.want+`"`) {
			t.Errorf("%+v: got %s, %v", c, rec.Body, err)
		}
	}
}

func TestReadInspect_keepsAnEntrypointEmpty(t *testing.T) {
	var rec ContainerRecord
	err := rec.readInspect([]byte(`{"Config":{"Entrypoint":null,"Cmd":["sleep"]},"HostConfig":{},"NetworkSettings":{}}`))
	if err != nil || !strings.Contains(string(rec.Body), `"Entrypoint":[""]`) {
		t.Errorf("got %s, %v", rec.Body, err)
	}
}

func TestMove_suggestsARemedyForAStoredRecordWithoutBody(t *testing.T) {
	text, err := json.Marshal(ContainerRecord{Name: "web", EngineName: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	var rec ContainerRecord
	if err := json.Unmarshal(text, &rec); err != nil {
		t.Fatal(err)
	}
	if err := new(Rescheduler).move(t.Context(), rec, true); err == nil || !strings.Contains(err.Error(), "recreate it manually") {
		t.Errorf("%v", err)
	}
}

// FuzzReadInspect checks that any inspect output results in an error or in a valid body of a
// create request.
func FuzzReadInspect(f *testing.F) {
	f.Add([]byte(`{"Config":{"Image":"x"},"HostConfig":{},"NetworkSettings":{"Networks":{"a":{"NetworkID":"1"}}}}`))
	f.Add([]byte(`{"Config":{"Hostname":1},"HostConfig":null,"NetworkSettings":{"Networks":{"a":null}}}`))
	f.Add([]byte(`[]`))
	f.Fuzz(func(t *testing.T, inspect []byte) {
		rec := ContainerRecord{ID: "0123456789abcdef"}
		if rec.readInspect(inspect) == nil && !json.Valid(rec.Body) {
			t.Errorf("%s became %s", inspect, rec.Body)
		}
	})
}
