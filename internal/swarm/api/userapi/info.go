package userapi

import "net/http"

// infoFields omits proxies and registries, which may have passwords, and warnings, which name others' services.
func infoFields() fields {
	swarm := whole("NodeID", "NodeAddr", "LocalNodeState", "ControlAvailable", "Error", "RemoteManagers", "Nodes",
		"Managers", "Cluster")
	return whole(
		"ID", "Name", "Labels", "ServerVersion", "SystemTime", "ExperimentalBuild", "IndexServerAddress",
		"Containers", "ContainersRunning", "ContainersPaused", "ContainersStopped", "Images", "NCPU", "MemTotal",
		"KernelVersion", "OperatingSystem", "OSVersion", "OSType", "Architecture",
		"Driver", "LoggingDriver", "CgroupDriver", "CgroupVersion", "DefaultRuntime", "Plugins", "SecurityOptions",
		"MemoryLimit", "SwapLimit", "CpuCfsPeriod", "CpuCfsQuota", "CPUShares", "CPUSet", "PidsLimit", "OomKillDisable",
		"IPv4Forwarding", "BridgeNfIptables", "BridgeNfIp6tables", "LiveRestoreEnabled",
	).with("Swarm", swarm)
}

func (a *API) info(w http.ResponseWriter, r request) error {
	return a.filter(w, r.Request, infoFields().keep)
}
