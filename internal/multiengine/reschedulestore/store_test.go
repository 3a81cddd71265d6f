package reschedulestore_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/skep/skep/internal/multiengine/reschedule"
	"github.com/skep/skep/internal/multiengine/reschedulestore"
)

func open(t *testing.T, path string) *reschedulestore.Store {
	t.Helper()
	l, err := reschedulestore.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func TestStore_persistsRecords(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state", "containers.db")
	l := open(t, path)
	web := reschedule.ContainerRecord{
		ID: "a", SwarmID: "s", Name: "web", EngineID: "e", EngineAddress: "n1:2375", Running: true, Generation: 2,
		Body: json.RawMessage(`{"Env":["SECRET=<x>"],"Later":1.50}`), Networks: map[string]json.RawMessage{"net": json.RawMessage(`{}`)},
	}
	if err := l.Apply([]reschedule.ContainerRecord{web, {ID: "b"}}, nil); err != nil {
		t.Fatal(err)
	}
	if err := l.Apply([]reschedule.ContainerRecord{{ID: "c"}}, []string{"b", "never there"}); err != nil {
		t.Fatal(err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	l = open(t, path)
	defer l.Close()
	got, err := l.Load()
	if err != nil {
		t.Fatal(err)
	}
	if len(got) == 2 { // json.Marshal escapes <, which is equivalent
		var env struct{ Env []string }
		if err := json.Unmarshal(got[0].Body, &env); err != nil || env.Env[0] != "SECRET=<x>" || !strings.Contains(string(got[0].Body), "1.50") {
			t.Errorf("the body was read back as %s", got[0].Body)
		}
		got[0].Body = web.Body
		got[1].Body = nil
	}
	if diff := cmp.Diff([]reschedule.ContainerRecord{web, {ID: "c"}}, got, cmpopts.IgnoreUnexported(reschedule.ContainerRecord{})); diff != "" {
		t.Error(diff)
	}
}

func TestStore_isOnlyReadableByItsOwner(t *testing.T) {
	path := filepath.Join(t.TempDir(), "containers.db")
	if err := os.WriteFile(path, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	l := open(t, path)
	defer l.Close()
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	if mode := info.Mode().Perm(); mode != 0o600 {
		t.Errorf("the file has the mode %o, want 600", mode)
	}
}

func TestOpen_errorForADamagedFileSuggestsARemedy(t *testing.T) {
	path := filepath.Join(t.TempDir(), "containers.db")
	if err := os.WriteFile(path, []byte(strings.Repeat("no store ", 2000)), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := reschedulestore.Open(path)
	if err == nil || !strings.Contains(err.Error(), "move the file away") {
		t.Errorf("%v", err)
	}
}

func TestOpen_readsVersion1(t *testing.T) {
	path := filepath.Join(t.TempDir(), "containers.db")
	text, err := os.ReadFile("testdata/v1.db")
	if err == nil {
		err = os.WriteFile(path, text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	l := open(t, path)
	defer l.Close()
	all, err := l.Load()
	if err != nil || len(all) != 1 {
		t.Fatalf("%d records, %v", len(all), err)
	}
	r := all[0]
	if r.Name != "moved" || r.EngineName != "n2" || !r.Running || r.Created.IsZero() || !strings.Contains(string(r.Body), "COLOUR=blue") || !strings.Contains(string(r.Networks["back"]), "db") {
		t.Errorf("%+v", r)
	}
}
