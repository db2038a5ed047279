package identity

import "github.com/runink/runink/controlplane/barn"

// AddressKey is the key of the outside address, for whoever watches it.
const AddressKey = loginPrefix + "address"

// Address is where browsers and outside systems reach the cluster. It is also the payload of CmdAddressPut.
type Address struct {
	URL      string `json:"url"` // https://host[:port]; empty: none is set
	ACME     ACME   `json:"acme,omitzero"`
	Revision uint64 `json:"-"` // log index of the last change
}

// ACME names the certificate authority that issues the certificate of the outside address (RFC 8555).
type ACME struct {
	Directory string `json:"directory"`    // URL; empty: the cluster orders no certificate
	CA        string `json:"ca,omitempty"` // PEM, to verify the directory's server; empty: the public authorities
	Email     string `json:"email,omitempty"`
	KeyID     string `json:"key_id,omitempty"` // of the external account binding
}

// ReadAddress returns the outside address with its settings.
func ReadAddress(r Reader) (Address, error) {
	v, ok := r.Get(AddressKey)
	if !ok {
		return Address{}, nil
	}
	a, err := decode[Address](AddressKey, v)
	a.Revision = v.Rev
	return a, err
}

// OutsideAddress returns the outside address as https://host[:port], without a trailing slash, or "" if none is set.
func OutsideAddress(r Reader) (string, error) {
	a, err := ReadAddress(r)
	return a.URL, err
}

func addressPut(tx *barn.Tx, _ barn.Meta, a Address) (struct{}, error) {
	tx.Audit(map[string]string{"address": a.URL, "acme": a.ACME.Directory})
	if a.URL == "" {
		tx.Delete(AddressKey)
		return struct{}{}, nil
	}
	return struct{}{}, put(tx, AddressKey, a)
}
