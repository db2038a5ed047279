package identity

import (
	"bytes"
	"strings"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

const tpmPrefix = "tpm:"

// IsTPM reports whether a machine's id is the fingerprint of a TPM.
func IsTPM(id string) bool { return strings.HasPrefix(id, tpmPrefix) }

func parseTPM(text string) (string, error) {
	if digits := text[len(tpmPrefix):]; len(digits) != 32 || strings.Trim(digits, "0123456789abcdef") != "" {
		return "", errs.E(errs.Invalid, "read machine", "%.40q is not tpm: and 32 hexadecimal digits", text).WithField("id").
			WithHint("copy it from the machine's console")
	}
	return text, nil
}

// mayUseToken refuses a token for a node whose TPM is pinned, unless it is the ticket of an attestation.
func mayUseToken(r Reader, op string, t Token) error {
	if t.Key != "" {
		return nil
	}
	its := []byte(`"node":"` + t.Node + `"`)
	pinned, err := some[Machine](r, machinePrefix+tpmPrefix, func(text []byte) bool { return bytes.Contains(text, its) })
	if err != nil || len(pinned) == 0 {
		return err
	}
	return errs.E(errs.Denied, op, "node %s joins by its TPM, and not by a token", t.Node).WithField("node").
		WithHint("boot a signed image with runink.attest=tpm and no token; or run `runink node forget %s`", pinned[0].ID)
}

// MachineAttest is the payload of CmdMachineAttest: the leader has checked what a machine booted.
type MachineAttest struct {
	Ticket   Token    `json:"ticket"`
	Programs []string `json:"programs"`
}

// machineAttest records a ticket in place of those that the machine has not used.
func machineAttest(tx *barn.Tx, m barn.Meta, p MachineAttest) (Token, error) {
	t := p.Ticket
	tx.Audit(map[string]string{"machine": t.Machine, "key": t.Key, "booted": strings.Join(p.Programs, " ")})
	rec, ok, err := FindMachine(tx, t.Machine, "")
	if err != nil {
		return t, err
	}
	if !ok {
		return t, errs.E(errs.NotFound, "attest", "machine %s was forgotten meanwhile", t.Machine)
	}
	if err := endTokens(tx, rec.ID); err != nil {
		return t, err
	}
	t.Node, t.Role = rec.Node, rec.Role
	return tokenCreate(tx, m, TokenCreate{Token: t})
}
