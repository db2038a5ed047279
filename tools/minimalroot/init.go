package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
)

// goEnv holds the caller's Go settings.
type goEnv struct{ GOROOT, GOCACHE, GOMODCACHE, GOFLAGS, GOPROXY, GOSUMDB, GOTOOLCHAIN string }

// keptVariables pass from the caller to the command, if they are set.
var keptVariables = []string{"CGO_ENABLED", "GOGC", "HTTPS_PROXY", "NO_PROXY", "RAPID_SEED", "AWS_EC2_METADATA_DISABLED"}

// runInit enters root, starts command, and reaps processes until command exits. It returns command's exit status.
func runInit(root string, command []string) (int, error) {
	var host goEnv
	settings, err := exec.Command("go", "env", "-json").Output()
	if err != nil {
		return 0, fmt.Errorf("go env: %w", err)
	}
	if err := json.Unmarshal(settings, &host); err != nil {
		return 0, fmt.Errorf("go env: %w", err)
	}
	if err := enter(root, host); err != nil {
		return 0, err
	}
	if err := os.Setenv("PATH", goRoot+"/bin"); err != nil {
		return 0, err
	}
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Env = environment(host)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: userID, Gid: userID}}
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, 0, nil)
		switch {
		case errors.Is(err, syscall.EINTR):
		case err != nil:
			return 0, err
		case pid != cmd.Process.Pid:
		case status.Signaled():
			return 0, fmt.Errorf("%s: %s", command[0], status.Signal())
		default:
			return status.ExitStatus(), nil
		}
	}
}

func environment(host goEnv) []string {
	env := []string{
		"HOME=" + home,
		"USER=user",
		"PATH=" + goRoot + "/bin",
		"GOROOT=" + goRoot, // with -trimpath, a test cannot otherwise find Go's time zones
		"GOFLAGS=" + host.GOFLAGS,
		"GOPROXY=" + host.GOPROXY,
		"GOSUMDB=" + host.GOSUMDB,
		"GOTOOLCHAIN=" + host.GOTOOLCHAIN,
	}
	for _, name := range keptVariables {
		if value, set := os.LookupEnv(name); set {
			env = append(env, name+"="+value)
		}
	}
	return env
}
