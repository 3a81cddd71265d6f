//go:build !unix

package registrylogin

import "os/exec"

func killGroupOnCancel(*exec.Cmd) {}
