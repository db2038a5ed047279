package job

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"math/big"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

// KeyFile has the key of a job on the network of its nodes, for the commands that run in it.
const KeyFile = "/tmp/.runink/key"

// Credentials secure the connections to the first processes of a job. Both ends must have the job's key. A job without one
// has a network of its own, which nobody else reaches.
func Credentials(key []byte) (credentials.TransportCredentials, error) {
	if len(key) == 0 {
		return insecure.NewCredentials(), nil
	}
	seed := sha256.Sum256(key)
	private := ed25519.NewKeyFromSeed(seed[:])
	public, template := private.Public().(ed25519.PublicKey), &x509.Certificate{SerialNumber: big.NewInt(1)}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	return credentials.NewTLS(&tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{certificate}, PrivateKey: private}},
		MinVersion:   tls.VersionTLS13, ClientAuth: tls.RequireAnyClientCert,
		InsecureSkipVerify: true, // There is no authority. VerifyConnection compares the keys.
		VerifyConnection: func(s tls.ConnectionState) error {
			if len(s.PeerCertificates) == 0 || !public.Equal(s.PeerCertificates[0].PublicKey) {
				return errors.New("the other end does not have the job's key")
			}
			return nil
		},
	}), err
}
