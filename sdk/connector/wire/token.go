package wire

// Token answers each byte that a connector sends on the socket that connector.TokenEnv names. Either JWT or Error is set.
type Token struct {
	JWT   string `json:"jwt,omitempty"`
	Error string `json:"error,omitempty"`
	Hint  string `json:"hint,omitempty"`
	// Refused means that another request would fail too.
	Refused bool `json:"refused,omitempty"`
}
