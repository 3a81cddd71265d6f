package volumespec_test

import (
	"testing"

	"github.com/skep/skep/internal/docker/volumespec"
)

func driver(name string, options ...string) volumespec.Driver {
	d := volumespec.Driver{Name: name, Options: map[string]string{}}
	for i := 0; i < len(options); i += 2 {
		d.Options[options[i]] = options[i+1]
	}
	return d
}

func TestMismatch(t *testing.T) {
	nfs := driver("local", "type", "nfs", "o", "addr=a")
	for name, row := range map[string]struct {
		asked, existing volumespec.Driver
		want            string
	}{
		"the same":          {nfs, nfs, ""},
		"nothing is asked":  {driver(""), driver("ebs", "size", "1"), ""},
		"only the driver":   {driver("local"), nfs, ""},
		"a plugin's tag":    {driver("ebs"), driver("ebs:latest"), ""},
		"unknown options":   {driver("ebs", "size", "1"), driver("ebs"), ""},
		"another driver":    {driver("ebs"), nfs, "the driver local instead of ebs"},
		"another value":     {driver("", "type", "nfs", "o", "addr=b"), nfs, "other driver options (o)"},
		"a dropped option":  {driver("", "type", "nfs"), nfs, "other driver options (o)"},
		"a plain volume":    {nfs, driver("local"), "other driver options (o, type)"},
		"a plugin's option": {driver("ebs", "size", "2"), driver("ebs", "size", "1"), "other driver options (size)"},
	} {
		if got := row.asked.Mismatch(row.existing); got != row.want {
			t.Errorf("%s: got %q, want %q", name, got, row.want)
		}
	}
}

func TestSubstitute_dependsOnTheOptions(t *testing.T) {
	a, b := driver("", "o", "a").Substitute("data"), driver("", "o", "b").Substitute("data")
	if a == b || volumespec.Original(a) != "data" || volumespec.Original("data.skep-old") != "" {
		t.Errorf("got the names %s and %s", a, b)
	}
}
