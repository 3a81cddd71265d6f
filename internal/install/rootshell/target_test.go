package rootshell

import (
	"strings"
	"testing"
)

func TestParseTarget(t *testing.T) {
	for text, want := range map[string]Target{
		"n1":                            {Host: "n1"},
		"first.last@n1.example.com":     {User: "first.last", Host: "n1.example.com"},
		"ssh://root@192.0.2.1:2222":     {User: "root", Host: "192.0.2.1", Port: 2222},
		"root@2001:db8::1":              {User: "root", Host: "2001:db8::1"},
		"ssh://root@[2001:db8::1]:2222": {User: "root", Host: "2001:db8::1", Port: 2222},
	} {
		got, err := ParseTarget(text)
		if got != want || err != nil {
			t.Errorf("%s gives %+v and the error %v", text, got, err)
		}
	}
	for _, text := range []string{"", "root@", "@n1", "-oPort=1", "-l@n1", "n1;id", "$(id)@n1", "n1 n2", "n1\n", "n1:0", "n1:ssh", "[n1]"} {
		if got, err := ParseTarget(text); err == nil {
			t.Errorf("%q gives %+v", text, got)
		}
	}
}

func FuzzParseTarget(f *testing.F) {
	f.Add("ssh://root@[2001:db8::1]:22")
	f.Add("root@fe80::1%`id`")
	f.Fuzz(func(t *testing.T, text string) {
		target, err := ParseTarget(text)
		if err != nil {
			return
		}
		for _, name := range []string{target.User, target.Host} {
			if strings.HasPrefix(name, "-") || strings.ContainsAny(name, " \t\n'\"`$\\;&|<>(){}*?%") {
				t.Errorf("%q has the name %q, which is more than text to ssh or a shell", text, name)
			}
		}
		again, err := ParseTarget(target.URL())
		if again != target || err != nil {
			t.Errorf("%s gives %+v and the error %v, want %+v", target.URL(), again, err, target)
		}
	})
}
