package ui

import (
	"crypto/x509"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

// soon is how long before its end a certificate is named that people have to replace.
const soon = 30 * 24 * time.Hour

// nodeSoon is the same for the certificate of a control node, which lasts a day: the node should have replaced it eight
// hours before its end.
const nodeSoon = 6 * time.Hour

// ending is a certificate that ends soon, or has ended.
type ending struct {
	What string
	Ends *timestamppb.Timestamp
	Hint string // the command that replaces it
}

// endingSoon lists the certificates that people have to replace. Only operators can, so for others it asks nothing.
func (p *Pages) endingSoon(s *session, cluster *v1.ClusterStatusResponse) ([]ending, error) {
	if s.who.GetRole() != "operator" {
		return nil, nil
	}
	var all []ending
	for _, der := range cluster.GetAuthorityChain() {
		c, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, errs.E(errs.Corrupt, "read the cluster's authority", "%w", err)
		}
		e := ending{"The authority that signs the certificates of nodes", timestamppb.New(c.NotAfter), "runink cluster rotate authority"}
		if c.CheckSignatureFrom(c) == nil {
			e.What, e.Hint = "The root of the cluster", "runink cluster rotate root"
		}
		all = append(all, e)
	}
	page, err := p.cluster.GetAddress(s.ctx, &v1.GetAddressRequest{})
	if err != nil {
		return nil, err
	}
	if page.GetFailure() != nil {
		all = append(all, ending{"The certificate of this web page, whose renewal failed", page.GetExpires(), "runink cluster address"})
	} else if page.GetAcmeDirectory() == "" {
		all = append(all, ending{"The certificate of this web page", page.GetExpires(), "runink cluster address " + page.GetUrl() + " --cert FILE --key FILE"})
	}
	operators, err := p.who.ListOperators(s.ctx, &v1.ListOperatorsRequest{})
	if err != nil {
		return nil, err
	}
	for _, o := range operators.GetOperators() {
		if !o.GetRevoked() {
			all = append(all, ending{"The certificate of operator " + o.GetName(), o.GetExpires(), "runink operator renew"})
		}
	}
	return within(all, time.Now().Add(soon)), nil
}

// within keeps those that end before a time. Without an end, it is not known.
func within(all []ending, before time.Time) []ending {
	var out []ending
	for _, e := range all {
		if e.Ends != nil && e.Ends.AsTime().Before(before) {
			out = append(out, e)
		}
	}
	return out
}
