package simengine

import (
	"net/http"
	"time"
)

func (e *Engine) ping(w http.ResponseWriter) {
	e.mu.Lock()
	version := e.high
	e.mu.Unlock()
	h := w.Header()
	h["Api-Version"] = []string{version}
	h["Ostype"] = []string{e.cfg.OSType}
	h["Content-Type"] = []string{"text/plain; charset=utf-8"}
	h["Content-Length"] = []string{"2"}
	_, _ = w.Write([]byte("OK")) // errors only mean that the client has disconnected
}

func (e *Engine) version(w http.ResponseWriter) {
	e.mu.Lock()
	low, high := e.low, e.high
	e.mu.Unlock()
	writeJSON(w, http.StatusOK, map[string]any{
		"Version": serverVersion, "ApiVersion": high, "MinAPIVersion": low,
		"Os": e.cfg.OSType, "Arch": "amd64", "KernelVersion": "6.1.0-sim", "GoVersion": "go1.26",
		"Platform":   map[string]string{"Name": "simulated engine"},
		"Components": []map[string]any{{"Name": "Engine", "Version": serverVersion}},
	})
}

func (e *Engine) info(w http.ResponseWriter) {
	e.mu.Lock()
	counts := map[state]int{}
	for _, c := range e.containers {
		counts[c.state]++
	}
	total, images := len(e.containers), len(e.images)
	e.mu.Unlock()
	labels := e.cfg.Labels
	if labels == nil {
		labels = []string{}
	}
	writeJSON(w, http.StatusOK, map[string]any{
		"ID": e.id, "Name": e.cfg.Name, "Labels": labels,
		"Containers": total, "ContainersRunning": counts[running], "ContainersPaused": counts[paused],
		"ContainersStopped": counts[exited] + counts[created], "Images": images,
		"NCPU": e.cfg.CPUs, "MemTotal": e.cfg.Memory, "Driver": "overlay2",
		"ServerVersion": serverVersion, "OSType": e.cfg.OSType, "OperatingSystem": "Simulated Linux",
		"Architecture": "x86_64", "KernelVersion": "6.1.0-sim", "DockerRootDir": "/var/lib/docker",
		"SystemTime": time.Now().Format(time.RFC3339Nano), "CgroupDriver": "systemd", "CgroupVersion": "2",
		"MemoryLimit": true, "SwapLimit": true, "PidsLimit": true, "CPUShares": true, "CPUSet": true,
		"CpuCfsPeriod": true, "CpuCfsQuota": true, "IPv4Forwarding": true,
		"Plugins": map[string][]string{"Volume": {"local"}, "Network": {"bridge", "host", "null"}, "Log": {"json-file"}},
		"Swarm":   map[string]string{"LocalNodeState": "inactive"},
	})
}
