package dependency

func onlyOnLinux() {}
