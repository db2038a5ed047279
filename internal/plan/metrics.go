package plan

import (
	"fmt"
	"strings"
)

// Metrics says where a step's program serves Prometheus's text format on the loopback address of its slice.
type Metrics struct {
	Port int    `json:"port"`
	Path string `json:"path"`
}

// Validate refuses a port on which a slice cannot listen, and a path that would need escaping.
func (m Metrics) Validate() error {
	const pathCharacters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789/._-"
	if m.Port < 1024 || m.Port > 65535 {
		return fmt.Errorf("the port of metrics must be from 1024 to 65535, not %d", m.Port)
	}
	if !strings.HasPrefix(m.Path, "/") || strings.Trim(m.Path, pathCharacters) != "" {
		return fmt.Errorf("the path of metrics must start with / and have only letters, digits and / . _ -, not %q", m.Path)
	}
	return nil
}
