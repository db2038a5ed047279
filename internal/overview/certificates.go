package overview

import (
	"context"
	"crypto/x509"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/health"
)

// Certificate is a certificate that the operator is responsible for.
type Certificate struct {
	Name    string    `json:"name"`
	Expires time.Time `json:"expires,omitzero"`
	State   string    `json:"state"`             // "valid", "expires soon", "expired", "renewal failed" or "not recorded"
	Command string    `json:"command,omitempty"` // command that renews the certificate; empty if ACME renews it
}

// NeedsAttention reports whether the operator has to act.
func (c Certificate) NeedsAttention() bool { return c.State != "valid" && c.State != "not recorded" }

func certificate(name string, expires time.Time, command string, now time.Time) Certificate {
	c := Certificate{name, expires, "valid", command}
	switch remaining := expires.Sub(now); {
	case expires.IsZero(): // for the operator who bootstrapped the cluster, only the key is stored
		c.State = "not recorded"
	case remaining <= 0:
		c.State = "expired"
	case remaining < health.ExpiryWarning && command != "":
		c.State = "expires soon"
	}
	return c
}

// ReadCertificates fetches the certificates and sorts them by expiry time.
//
// Errors: Denied unless the caller is an operator.
func ReadCertificates(ctx context.Context, api grpc.ClientConnInterface, cluster *v1.ClusterStatusResponse, now time.Time) ([]Certificate, error) {
	operators, err := v1.NewIdentityServiceClient(api).ListOperators(ctx, &v1.ListOperatorsRequest{})
	if err != nil {
		return nil, err
	}
	address, err := v1.NewClusterServiceClient(api).GetAddress(ctx, &v1.GetAddressRequest{})
	if err != nil {
		return nil, err
	}
	all := addressCertificate(address, now)
	for _, o := range operators.GetOperators() {
		if !o.GetRevoked() {
			all = append(all, certificate("Operator "+o.GetName(), apiclient.Time(o.GetExpires()), "runink operator renew", now))
		}
	}
	for _, der := range cluster.GetAuthorityChain() {
		c, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, errs.E(errs.Corrupt, "parse the cluster's CA certificate", "%w", err)
		}
		name, command := "Node CA", "runink cluster rotate authority"
		if c.CheckSignatureFrom(c) == nil {
			name, command = "Cluster root", "runink cluster rotate root"
		}
		all = append(all, certificate(name, c.NotAfter, command, now))
	}
	slices.SortStableFunc(all, func(a, b Certificate) int { return a.Expires.Compare(b.Expires) })
	return all, nil
}

func addressCertificate(a *v1.OutsideAddress, now time.Time) []Certificate {
	const name = "External address"
	expires := apiclient.Time(a.GetExpires())
	switch {
	case a.GetFailure() != nil:
		return []Certificate{{name, expires, "renewal failed", "runink cluster address"}}
	case expires.IsZero():
		return nil
	case a.GetAcmeDirectory() != "":
		return []Certificate{certificate(name, expires, "", now)}
	}
	return []Certificate{certificate(name, expires, "runink cluster address "+a.GetUrl()+" --cert FILE --key FILE", now)}
}

// Certificates returns a table that shows when each certificate expires and how to renew it.
func Certificates(all []Certificate) Table {
	t := Table{Columns: []Column{{Title: "Certificate"}, {Title: "State"}, {Title: "Expires", Minor: true}, {Title: "Renewal", Minor: true}}}
	for _, c := range all {
		cells := []Cell{{Text: c.Name}, {Text: c.State}, {}, {Text: "automatic"}}
		if c.NeedsAttention() {
			cells[1].Tone = Bad
		} else if c.State == "valid" {
			cells[1].Tone = Good
		}
		if !c.Expires.IsZero() {
			cells[2] = timeCell(timestamppb.New(c.Expires))
		}
		if c.Command != "" {
			cells[3] = Cell{Text: c.Command, Code: true}
		}
		t.Rows = append(t.Rows, Row{Cells: cells})
	}
	return t
}
