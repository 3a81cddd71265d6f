package configfile

import "testing"

func FuzzConfigFile(f *testing.F) {
	for _, seed := range []string{`{"host":["a","b"],"tls":true,"n":1e3}`, `{"a":{}}`, `{"a":1,"a":2}`, `[`, `{"a":[1,[2]]}`, `{"":null}`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		settings, err := parseSettings(text)
		if err != nil {
			return
		}
		for _, s := range settings {
			if !s.list && len(s.values) != 1 {
				t.Errorf("the setting %q has %d values, want 1", s.name, len(s.values))
			}
		}
	})
}
