package create_test

import (
	"cmp"
	"net/url"
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/volumespec"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/create"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestCreate_followsTheRecordOfAVolume(t *testing.T) {
	// Without a record, containers go to n1, which has used the volume last.
	engines := enginetest.StartMany(t, 4)
	clustertest.AddBusybox(engines...)
	for _, e := range engines[:2] {
		e.AddVolume(enginetest.Volume{Name: "data"})
	}
	engines[0].AddContainer(enginetest.Container{Name: "old", Mounts: volumeAt("data"), Running: true})
	swarm := &clustertest.Swarm{Drained: "n4"}
	c := swarm.Manage(t, clustertest.Strategy(t, "binpack"), engines...)
	on := func(node string) *state.VolumeRecord { return &state.VolumeRecord{NodeID: node, NodeName: node} }
	givenUp := func(copies ...string) *state.VolumeRecord {
		record := &state.VolumeRecord{Copies: map[string]state.VolumeCopy{}}
		for _, node := range copies {
			record.Copies[node] = state.VolumeCopy{}
		}
		return record
	}
	moving := &state.VolumeRecord{NodeID: "n1", NodeName: "n1", TargetID: "n2", TargetName: "n2"}
	undecided := &state.VolumeRecord{Undecided: "choose"}
	for name, row := range map[string]struct {
		record        *state.VolumeRecord
		env, source   string
		rescheduled   bool
		want, refusal string
		conflict      bool
	}{
		"no record":                {want: "n1"},
		"placed":                   {record: on("n2"), want: "n2"},
		"not created yet":          {record: on("n3"), want: "n3"},
		"a pattern that includes":  {record: on("n2"), env: "constraint:node==n*", want: "n2"},
		"a named node":             {record: on("n2"), env: "constraint:node==n1", want: "n1"},
		"a named copy":             {record: on("n2"), source: "n1/data", want: "n1"},
		"a named node without it":  {record: on("n2"), source: "n3/data", refusal: "you named has no copy"},
		"another condition":        {record: on("n2"), env: "constraint:node!=n2", refusal: "data is on node n2"},
		"drained":                  {record: on("n4"), refusal: "data is on node n4"},
		"without an engine":        {record: on("n9"), refusal: "n9, which is unreachable"},
		"moving":                   {record: moving, source: "n1/data", refusal: "--cancel data", conflict: true},
		"undecided":                {record: undecided, refusal: "choose", conflict: true},
		"a copy while undecided":   {record: undecided, source: "n2/data", want: "n2"},
		"given up":                 {record: givenUp("n1", "n2"), want: "n3"},
		"a copy that was given up": {record: givenUp("n1", "n2"), source: "n2/data", want: "n2"},
		"given up everywhere":      {record: givenUp("n1", "n2", "n3", "n4"), refusal: "skep volume use data"},
		"rescheduled":              {record: on("n2"), rescheduled: true, want: "n2"},
		"rescheduled, given up":    {record: givenUp("n1", "n2"), rescheduled: true, want: "n3"},
	} {
		swarm.SetVolume("data", row.record)
		body := `{"Image":"busybox","Env":["` + cmp.Or(row.env, "A=b") + `"],` +
			`"HostConfig":{"Binds":["` + cmp.Or(row.source, "data") + `:/data"]}}`
		replaces := ""
		if row.rescheduled {
			replaces = clustertest.ID("f")
		}
		r, err := c.Creator.Parse(t.Context(), create.Options{Query: url.Values{}, Body: []byte(body)}, replaces)
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		res, err := c.Reserve(&r.Request)
		if err == nil {
			got = res.Engine.Name()
			c.Release(res)
		}
		rightError := strings.Contains(clustertest.ErrText(err), row.refusal) && errdefs.IsConflict(err) == row.conflict
		if got != row.want || !rightError {
			t.Errorf("%s: got the node %q and the error %v, want %q and %q", name, got, err, row.want, row.refusal)
		}
	}
}

func TestCreate_warnsOfOtherDriverOptions(t *testing.T) {
	engines := enginetest.StartMany(t, 1)
	clustertest.AddBusybox(engines...)
	engines[0].AddVolume(enginetest.Volume{Name: "data", DriverOpts: map[string]string{"o": "a"}})
	engines[0].AddVolume(enginetest.Volume{Name: volumespec.Driver{}.Substitute("share")})
	c := enginetest.Cluster(t, clustertest.Fast(), engines...)
	for mount, want := range map[string]string{
		`"Source":"data"`: "",
		`"Source":"data","VolumeOptions":{"DriverConfig":{"Options":{"o":"a"}}}`: "",
		`"Source":"data","VolumeOptions":{"DriverConfig":{"Options":{"o":"b"}}}`: "other driver options (o)",
		`"Source":"share"`: "in place of the volume share",
	} {
		body := `{"Image":"busybox","HostConfig":{"Mounts":[{"Type":"volume","Target":"/data",` + mount + `}]}}`
		answer, err := c.Creator.Create(t.Context(), create.Options{Body: []byte(body), Version: apiversion.Max})
		if err != nil {
			t.Fatal(err)
		}
		got := strings.Join(clustertest.Decode[struct{ Warnings []string }](t, answer).Warnings, "\n")
		if !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: got the warnings %q, want %q", mount, got, want)
		}
	}
}

func TestCreate_refusesTheVolumesOfAContainerWithAnOlderCopy(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	clustertest.AddBusybox(engines...)
	engines[0].AddContainer(enginetest.Container{Name: "holder", Mounts: volumeAt("data")})
	swarm := &clustertest.Swarm{}
	c := swarm.Manage(t, clustertest.Strategy(t, "spread"), engines...)
	older := map[string]state.VolumeCopy{"n1": {}}
	swarm.SetVolume("data", &state.VolumeRecord{NodeID: "n2", NodeName: "n2", Copies: older})
	_, err := clustertest.Create(t.Context(), c, "dump", `{"Image":"busybox","HostConfig":{"VolumesFrom":["holder:ro"]}}`)
	if !errdefs.IsConflict(err) || !strings.Contains(err.Error(), "volume data on node n1 is an older copy") {
		t.Errorf("got %v", err)
	}
}
