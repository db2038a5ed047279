package connect

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"syscall"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/wire"
)

// startWithTokens starts a connector whose calls of connector.Token are answered by issue.
func startWithTokens(cmd *exec.Cmd, issue func() (string, error)) error {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return os.NewSyscallError("socketpair", err)
	}
	ours, theirs := os.NewFile(uintptr(fds[0]), "tokens"), os.NewFile(uintptr(fds[1]), "tokens")
	cmd.Env = append(cmd.Env, fmt.Sprintf("%s=%d", connector.TokenEnv, firstFD+len(cmd.ExtraFiles)))
	cmd.ExtraFiles = append(slices.Clip(cmd.ExtraFiles), theirs)
	go serveTokens(ours, issue)
	defer theirs.Close()
	return cmd.Start()
}

// serveTokens returns once the connector has exited or failed to start, which closes its end of the socket.
func serveTokens(socket *os.File, issue func() (string, error)) {
	defer socket.Close()
	for request := make([]byte, 1); ; {
		if _, err := socket.Read(request); err != nil {
			return
		}
		jwt, err := issue()
		answer := wire.Token{JWT: jwt}
		if err != nil {
			answer = wire.Token{Error: err.Error(), Hint: errs.HintOf(err), Refused: errors.Is(err, errs.Denied)}
		}
		if json.NewEncoder(socket).Encode(answer) != nil {
			return
		}
	}
}
