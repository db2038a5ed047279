package connector

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strconv"
	"sync"

	"github.com/runink/runink/sdk/connector/wire"
)

// TokenEnv is the environment variable that holds the file descriptor on which a connector requests identity tokens.
const TokenEnv = "RUNINK_TOKENS"

// HasTokens reports whether the connector runs in a cluster and has set Facts.Audience, so that it can call Token.
func HasTokens() bool { return os.Getenv(TokenEnv) != "" }

// Token returns a JSON Web Token that the cluster has signed for Facts.Audience. The token is valid for only a few
// minutes, so call Token for each use. It is safe for concurrent use, and waits while the cluster has no leader.
func Token() (string, error) {
	issuer, err := tokenIssuer()
	if err != nil {
		return "", err
	}
	issuer.mu.Lock()
	defer issuer.mu.Unlock()
	var answer wire.Token
	if _, err = issuer.socket.Write([]byte{'\n'}); err == nil {
		err = issuer.answers.Decode(&answer)
	}
	if err != nil {
		return "", fmt.Errorf("request an identity token: %w", err)
	}
	if answer.JWT == "" {
		return "", &Error{Err: errors.New(answer.Error), Hint: answer.Hint, Permanent: answer.Refused}
	}
	return answer.JWT, nil
}

type tokenSocket struct {
	mu      sync.Mutex
	socket  *os.File
	answers *json.Decoder
}

var tokenIssuer = sync.OnceValues(func() (*tokenSocket, error) {
	fd, err := strconv.Atoi(os.Getenv(TokenEnv))
	if err != nil {
		return nil, Invalid("run the pipeline in a cluster", "request an identity token: %s: %w", TokenEnv, err)
	}
	socket := os.NewFile(uintptr(fd), "tokens")
	return &tokenSocket{socket: socket, answers: json.NewDecoder(socket)}, nil
})
