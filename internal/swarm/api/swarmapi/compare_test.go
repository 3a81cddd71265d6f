package swarmapi_test

import "testing"

func TestSecret_isComparedWithoutBeingShownOrChanged(t *testing.T) {
	d := openWithSwarm(t)
	ask[any](d, "POST", "/secrets/create", `{"Name": "key", "Data": "b25l"}`, 201)
	for body, want := range map[string]bool{`{"Data": "dHdv"}`: false, `{"Data": "b25l"}`: true, `{}`: false} {
		if got := ask[map[string]bool](d, "POST", "/secrets/key/compare", body, 200); len(got) != 1 || got["Same"] != want {
			t.Errorf("%s: got %v", body, got)
		}
	}
	ask[any](d, "POST", "/secrets/other/compare", `{}`, 404)
}
