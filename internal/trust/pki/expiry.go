package pki

import (
	"crypto/x509"
	"errors"
	"fmt"
	"time"

	"github.com/runink/runink/internal/errs"
)

// Verify returns these wrapped in an errs.Error of kind Unauthenticated.
var (
	ErrExpired = errors.New("the certificate has expired")
	// ErrCAExpired is the ErrExpired of a control node that cannot renew its certificate, because the node CA has
	// expired. Replacing the CA needs a quorum and an operator, so those two still accept the node.
	ErrCAExpired = fmt.Errorf("%w together with the node CA", ErrExpired)
)

// NoExpiry returns the expiry time of a credential that has none (RFC 5280, 4.1.2.5).
func NoExpiry() time.Time { return time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC) }

// rootPathLen distinguishes a cluster's root from its other CAs, which sign only leaves.
const rootPathLen = 1

// withoutRootExpiry removes the expiry time from a cluster's root, and returns any other certificate unchanged. Peers
// pin the root's key, and only that key can endorse a successor, so an expired root could never be replaced. RFC 5280,
// 6.1, does not check the dates of a trust anchor either.
func withoutRootExpiry(c *x509.Certificate) *x509.Certificate {
	if !c.IsCA || c.MaxPathLen != rootPathLen {
		return c
	}
	root := *c
	root.NotAfter = NoExpiry()
	return &root
}

func checkDates(id Identity, path []*x509.Certificate, now time.Time) error {
	if now.IsZero() {
		return nil
	}
	for _, c := range path {
		if !now.After(withoutRootExpiry(c).NotAfter) {
			continue
		}
		cause, hint := ErrExpired, "check the clocks of both machines"
		if id.Control && len(path) > 1 && c.NotAfter.Equal(path[1].NotAfter) {
			cause, hint = ErrCAExpired, expiredCAHint
		}
		return errs.E(errs.Unauthenticated, "verify certificate", "%s: %w (valid until %s, local time is %s)", c.Subject.CommonName, cause,
			c.NotAfter.UTC().Format(time.RFC3339), now.UTC().Format(time.RFC3339)).WithHint("%s", hint)
	}
	return nil
}

const expiredCAHint = "if the clocks are right, an operator must run: runink cluster rotate authority"

// IgnoreExpiredCA returns nil for ErrCAExpired, and any other error unchanged. The caller must check revocations.
func IgnoreExpiredCA(err error) error {
	if errors.Is(err, ErrCAExpired) {
		return nil
	}
	return err
}
