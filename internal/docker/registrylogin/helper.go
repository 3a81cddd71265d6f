package registrylogin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/registry"
)

const (
	helperTimeout   = 30 * time.Second
	maxHelperOutput = 64 << 10
	// In the helpers' protocol, tokenUser marks a secret as an identity token, and notFound is the output
	// for a registry without a login.
	tokenUser = "<token>"
	notFound  = "credentials not found in native keychain"
)

// errAbandoned ends a shared run when the caller that started it is canceled.
var errAbandoned = errors.New("the run of the credential helper was canceled")

// askHelper returns a helper's login for a server, which is empty if it has none. Concurrent calls share a run.
func (s *Source) askHelper(ctx context.Context, helper, server string) (registry.AuthConfig, error) {
	for ctx.Err() == nil {
		run := s.runs.DoChan(helper+" "+server, func() (any, error) { return s.runHelper(ctx, helper, server) })
		select {
		case result := <-run:
			if !errors.Is(result.Err, errAbandoned) {
				login, _ := result.Val.(registry.AuthConfig)
				return login, result.Err
			}
		case <-ctx.Done():
		}
	}
	return registry.AuthConfig{}, ctx.Err()
}

func (s *Source) runHelper(ctx context.Context, helper, server string) (login registry.AuthConfig, err error) {
	limited, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	program := "docker-credential-" + helper
	var output limitedBuffer
	cmd := exec.CommandContext(limited, program, "get")
	cmd.Stdin, cmd.Stdout, cmd.Env = strings.NewReader(server), &output, helperEnv()
	cmd.WaitDelay = time.Second // a helper may leave an agent behind that keeps its output open
	killGroupOnCancel(cmd)
	err = cmd.Run()

	var answer struct{ Username, Secret string }
	var problem string
	switch {
	case ctx.Err() != nil:
		return login, errAbandoned
	case errors.Is(err, exec.ErrNotFound):
		return login, fmt.Errorf("credential helper %s is not in the $PATH of skep daemon: install it", program)
	case output.exceeded:
		problem = fmt.Sprintf("wrote more than %d bytes", maxHelperOutput)
	case limited.Err() != nil:
		problem = fmt.Sprintf("did not answer within %v", s.timeout)
	case string(bytes.TrimSpace(output.data)) == notFound:
		return login, nil
	case err != nil && !errors.Is(err, exec.ErrWaitDelay):
		problem = fmt.Sprintf("failed (%v)", err)
	case json.NewDecoder(bytes.NewReader(output.data)).Decode(&answer) != nil:
		problem = "did not answer with JSON"
	case answer.Username == tokenUser:
		return registry.AuthConfig{IdentityToken: answer.Secret}, nil
	default:
		return registry.AuthConfig{Username: answer.Username, Password: answer.Secret}, nil
	}
	return login, fmt.Errorf("credential helper %s %s; to see why, run on that node: echo %s | %[1]s get",
		program, problem, server)
}

// helperEnv returns this process's environment without skep's own secrets. It adds $HOME, where helpers
// look for their keys, because systemd does not set it for root's services.
func helperEnv() []string {
	env := slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "SKEP_") })
	if os.Getenv("HOME") != "" {
		return env
	}
	if me, err := user.Current(); err == nil {
		env = append(env, "HOME="+me.HomeDir)
	}
	return env
}

// limitedBuffer collects up to maxHelperOutput bytes, and fails after that.
type limitedBuffer struct {
	data     []byte
	exceeded bool
}

func (b *limitedBuffer) Write(p []byte) (int, error) {
	if len(b.data)+len(p) > maxHelperOutput {
		b.exceeded = true
		return 0, bytes.ErrTooLarge
	}
	b.data = append(b.data, p...)
	return len(p), nil
}
