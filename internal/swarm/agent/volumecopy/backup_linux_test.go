package volumecopy

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

func dataPart() []localvolume.Part { return []localvolume.Part{{Name: "data", From: "data"}} }

func tokensFor(names ...string) map[string]string {
	tokens := map[string]string{}
	for _, name := range names {
		tokens[name] = ""
	}
	return tokens
}

func (m *machine) tarOf(names ...string) []byte {
	m.t.Helper()
	var out bytes.Buffer
	must(m.t, m.Export(m.t.Context(), tokensFor(names...), nil, func(volumestatus.Export) io.Writer { return &out }))
	return out.Bytes()
}

func (m *machine) stageTar(attempt string, tar []byte, parts []localvolume.Part) error {
	return m.StageImport(m.t.Context(), attempt, Files{Stack: "shop", Archive: bytes.NewReader(tar), Interrupt: func() {}}, parts)
}

func TestCommitImport_replacesAllPartsOfItsAttemptOnceNoneIsUsed(t *testing.T) {
	withPair(t, "ext4", func(t *testing.T, p *pair) {
		saved := p.home.root + "-saved"
		skipped := p.home.root + "-skipped"
		dir := p.to.root + "-dir"
		writeNote(t, saved, "saved")
		writeNote(t, skipped, "skipped")
		writeNote(t, dir, "former")
		parts := append([]localvolume.Part{{Name: dir, From: saved, SetsAside: true}}, dataPart()...)
		p.to.containers = []string{"db", "db"}
		must(t, p.to.stageTar("a", p.home.tarOf("data", saved, skipped), parts))
		_, err := p.to.CommitImport(t.Context(), "a", parts)
		wantError(t, err, "container db runs", false)
		_, err = p.to.CommitImport(t.Context(), "other", parts)
		wantError(t, err, "is gone", false)
		wantNote(t, dir, "former")
		p.wantRound(101)

		older, err := p.to.CommitImport(t.Context(), "a", parts)
		must(t, err)
		wantNote(t, dir, "saved")
		wantNote(t, older[dir], "former")
		must(t, p.to.DiscardImport(t.Context(), "a", parts))
		if p.to.wantStaged(0); p.to.labels[swarmv1.LabelStack] != "shop" {
			t.Errorf("the volume has the labels %v", p.to.labels)
		}
		wantError(t, p.to.stageTar("b", p.home.tarOf(saved+"/note"), parts[:1]), "cannot replace each other", false)
		p.to.wantStaged(0)
	})
}

func TestStageImport_takesTheRoomOfEarlierAttempts(t *testing.T) {
	withMachines(t, func(t *testing.T, from, to *machine) {
		from.write(strings.Repeat("x", 5<<20))
		tar := from.tarOf("data")
		began := time.Now()
		silent, _ := io.Pipe()
		stalled := make(chan error)
		go func() {
			stalled <- to.StageImport(t.Context(), "a", Files{Archive: silent, Interrupt: func() { _ = silent.Close() }}, dataPart())
		}()
		to.wantStaged(1)
		must(t, errors.Join(to.stageTar("b", tar, dataPart()), to.stageTar("c", tar, dataPart())))
		if err := <-stalled; err == nil || time.Since(began) > time.Minute {
			t.Errorf("the stalled attempt has ended after %s with %v", time.Since(began), err)
		}
		must(t, to.DiscardImport(t.Context(), "b", dataPart()))
		to.wantStaged(1)
		must(t, to.DiscardImport(t.Context(), "c", dataPart()))
		to.wantStaged(0)
		wantError(t, to.stageTar("d", tar[:1<<20], dataPart()), "cut or damaged", false)
		to.wantStaged(0)
	})
}

func TestExportStandby_equalsTheExportOfTheHomeAndHoldsUpNothing(t *testing.T) {
	withPair(t, "ext4", func(t *testing.T, p *pair) {
		dir := p.home.root + "-dir"
		file := p.home.root + "-other/note"
		s := testStandby()
		writeNote(t, dir, "picture")
		writeNote(t, p.home.root+"-other", "setting")
		s.Tokens = tokensFor("data", dir, file)
		_, err := RenewStandby(t.Context(), s, p.home.Node, p.to.Node)
		must(t, err)
		want := p.home.tarOf("data", file)
		time.Sleep(time.Hour)
		var got bytes.Buffer
		must(t, p.to.ExportStandby(t.Context(), s, tokensFor("data", file), nil, func(export volumestatus.Export) io.Writer {
			p.home.write("later")
			_, roundErr := RenewStandby(t.Context(), s, p.home.Node, p.to.Node)
			_, err := p.to.InstallStandby(t.Context(), testStandby(), localvolume.Installation{})
			if must(t, errors.Join(roundErr, err)); time.Since(export.Time) != time.Hour {
				t.Errorf("the export has the time %s at %s", export.Time, time.Now())
			}
			return &got
		}))
		if p.to.wantStaged(0); !bytes.Equal(got.Bytes(), want) {
			t.Error("the archives differ")
		}
	})
}

func TestExportStandby_hasOneRoundWhileOthersArrive(t *testing.T) {
	withPair(t, "ext4", func(t *testing.T, p *pair) {
		const (
			size   = 4 << 20
			rounds = 5
		)
		round := func(i byte) error {
			s := testStandby()
			s.Time = time.Unix(int64(i), 0)
			p.home.write(strings.Repeat(string(i), size))
			_, err := RenewStandby(t.Context(), s, p.home.Node, p.to.Node)
			return err
		}
		must(t, round(1))
		var renewing sync.WaitGroup
		defer renewing.Wait()
		renewing.Go(func() {
			for i := byte(2); i <= rounds; i++ {
				if err := round(i); err != nil {
					t.Error(err)
				}
			}
		})
		for seen := byte(0); seen < rounds && !t.Failed(); {
			var got bytes.Buffer
			must(t, p.to.ExportStandby(t.Context(), testStandby(), tokensFor("data"), nil, func(export volumestatus.Export) io.Writer {
				seen = byte(export.Time.Unix())
				return &got
			}))
			if n := bytes.Count(got.Bytes(), []byte{seen}); n != size {
				t.Errorf("the export of round %d has %d of its bytes", seen, n)
			}
		}
	})
}

func TestExportStandby_repeatsAPassThatARoundHasOverlapped(t *testing.T) {
	withMachines(t, func(t *testing.T, from, to *machine) {
		p := &pair{t, from, to, bytes.Repeat([]byte("x"), 1<<20)}
		path := to.root + "/skep-standby/s/current/" + manifestName
		p.wantRound(101)
		earlier, err := os.ReadFile(path)
		time.Sleep(time.Minute)
		p.wantRound(101)
		// Through a pipe, only the first reader gets the manifest of the earlier round.
		must(t, errors.Join(err, os.Rename(path, path+".later"), unix.Mkfifo(path, 0o600)))
		go func() {
			pipe, openErr := os.OpenFile(path, os.O_WRONLY, 0)
			_, err := pipe.Write(earlier)
			if err := errors.Join(openErr, err, os.Rename(path+".later", path), pipe.Close()); err != nil {
				t.Error(err)
			}
		}()
		must(t, to.ExportStandby(t.Context(), testStandby(), tokensFor("data"), nil, func(export volumestatus.Export) io.Writer {
			if age := time.Since(export.Time); age != 0 {
				t.Errorf("the data of the latest round is said to be %s old", age)
			}
			return io.Discard
		}))
	})
}

func TestExportStandby_refusesBeforeItBegins(t *testing.T) {
	withMachines(t, func(t *testing.T, from, to *machine) {
		export := func(name string) error {
			return to.ExportStandby(t.Context(), testStandby(), tokensFor(name), nil, nil)
		}
		wantError(t, export("data"), "no such file", false)
		p := &pair{t, from, to, bytes.Repeat([]byte("x"), 2<<20)}
		p.wantRound(101)
		wantError(t, export("data"), "no room for a further copy", false)
		must(t, os.Truncate(p.copyOfTable("current"), 1))
		wantError(t, export("data"), "damaged", false)
		wantError(t, export("other"), "no complete copy", false)
		to.wantStaged(0)
	})
}

func TestCheckRepository_passesTheRequestAndTheError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(t, "n1")
		wantError(t, m.CheckRepository(t.Context(), nil), "needs skep with --engine-api full", false)
		m.server.checkRepository = func(_ context.Context, request []byte) error {
			return errdefs.ErrNotFound.WithMessage("no bucket " + string(request))
		}
		wantError(t, m.CheckRepository(t.Context(), []byte("shop")), "no bucket shop", false)
	})
}
