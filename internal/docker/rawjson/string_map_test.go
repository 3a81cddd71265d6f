package rawjson_test

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/skep/skep/internal/docker/rawjson"
)

func FuzzStringMap_equalsAPlainMap(f *testing.F) {
	for _, s := range []string{
		`{}`, `null`, `[]`, ` { "a" : "" , "A":"é","a":"}" } `, `{"a":"\n"}`, `{"a":null}`, `{"a":"b","c":1}`, "{\"a\":\"\xff\"}",
	} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		var got rawjson.StringMap
		var want map[string]string
		err, wantErr := json.Unmarshal(data, &got), json.Unmarshal(data, &want)
		if (err == nil) != (wantErr == nil) || !reflect.DeepEqual(map[string]string(got), want) {
			t.Errorf("%s: got %q, %v, want %q, %v", data, got, err, want, wantErr)
		}
	})
}
