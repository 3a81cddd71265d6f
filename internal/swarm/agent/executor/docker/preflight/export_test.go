package preflight

// KernelRelease returns the release of this machine's kernel.
func KernelRelease() string { return kernelRelease() }
