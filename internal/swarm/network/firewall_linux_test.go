package network

import (
	"context"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/swarm/model/finding"
)

func TestFirewallWatch_doesNotBlameOthersForItsOwnTimeout(t *testing.T) {
	ns := newNamespaceWithOnePort(t)
	if _, err := exec.LookPath("iptables"); err != nil {
		t.Skip(err)
	}
	var log strings.Builder
	p := &DataPlane{
		cfg: Config{RunDir: t.TempDir(), Findings: new(finding.Set)},
		log: slog.New(slog.NewTextHandler(&log, nil)), encryption: new(encryption),
	}
	must(t, os.WriteFile(filepath.Join(p.cfg.RunDir, gateFile), nil, 0o600))
	blames := func(ctx context.Context) bool {
		p.ctx = ctx
		(&firewallWatch{plane: p}).check(true)
		return strings.Contains(log.String(), "another program")
	}
	expired, cancel := context.WithTimeout(t.Context(), -time.Second)
	defer cancel()
	must(t, inNamespace(ns, func() error {
		if blames(expired) || blames(t.Context()) {
			t.Errorf("after a timeout: %s", &log)
		}
		err := exec.CommandContext(t.Context(), "iptables", "-w", "-F", "FORWARD").Run()
		if !blames(t.Context()) {
			t.Errorf("a removal is not logged; findings: %v", p.cfg.Findings.List())
		}
		return err
	}))
}
