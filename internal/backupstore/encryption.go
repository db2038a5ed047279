package backupstore

import (
	"bufio"
	"bytes"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"strings"

	"github.com/minio/sio"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/trust/seal"
)

// An encrypted file consists of the magic, the length of its Header (4 bytes, big-endian), the Header in JSON, and the
// content in the DARE 2.0 format with AES-256-GCM. The content's key is the HMAC-SHA256 of the Header, which has a random
// salt. No two files have the same key, and a file whose Header was changed does not open.
const (
	magic          = "RKCRYPT\x01"
	maxHeaderBytes = 1 << 30
)

// Key encrypts the files of backups. The zero value reads and writes unencrypted files.
type Key struct {
	ID     string // of the recovery key
	Secret []byte
}

// KeyOf derives the key of backups from the recovery key, so that an operator has no second key to keep.
func KeyOf(kek seal.KEK) Key { return Key{kek.ID(), kek.Derive("backups")} }

// RecoveryKey returns the key of a backup, given the ID in its Header and the recovery key that an operator has passed.
//
// Errors: errs.Denied if the recovery key is empty or another one; errs.Invalid.
func RecoveryKey(id, recoveryKey string) (Key, error) {
	const op = "decrypt backup"
	const hint = "pass the recovery key that was current when the backup was taken with --recovery-key; nothing was changed"
	if recoveryKey == "" {
		return Key{}, errs.E(errs.Denied, op, "the backup needs recovery key %.64s, which this cluster does not have", id).WithField("recovery_key").WithHint(hint)
	}
	kek, err := seal.RecoveryKEK(recoveryKey)
	if err != nil {
		return Key{}, err
	}
	if kek.ID() != id {
		return Key{}, errs.E(errs.Denied, op, "the recovery key is %s, but the backup needs %.64s", kek.ID(), id).WithField("recovery_key").WithHint(hint)
	}
	return KeyOf(kek), nil
}

func (k Key) sum(purpose string, data []byte) []byte {
	mac := hmac.New(sha256.New, k.Secret)
	mac.Write([]byte(purpose + "\x00"))
	mac.Write(data)
	return mac.Sum(nil)
}

// ArtifactName returns the name of a blob's file within a directory. It depends on the key, so that each backup needs only
// one recovery key, and so that nobody can confirm a guess of the content.
func (k Key) ArtifactName(digest string) string {
	if k.ID == "" {
		return ArtifactsPrefix + strings.TrimPrefix(digest, "sha256:")
	}
	return ArtifactsPrefix + hex.EncodeToString(k.sum("name", []byte(digest)))
}

// Header is the part of a file that can be read without the key.
type Header struct {
	KeyID string `json:"recovery_key_id"`
	Salt  string `json:"salt"`
	// Only a backup of the state has these: what `runink cluster snapshot inspect` shows, and the ArtifactName of its blobs.
	Summary   json.RawMessage `json:"summary,omitempty"`
	Artifacts []string        `json:"artifacts,omitempty"`

	encoded []byte
}

func (k Key) config(h *Header) sio.Config {
	return sio.Config{
		MinVersion: sio.Version20, MaxVersion: sio.Version20, CipherSuites: []byte{sio.AES_GCM}, Key: k.sum("content", h.encoded),
		Rand: bytes.NewReader(make([]byte, 12)), // The nonce can be fixed, because the key is not.
	}
}

// Encrypter returns a function that encrypts the content of one file. It may be called again with the same content, and then
// gives the same bytes, because a store needs their hash before it gets them. It must never be called with other content.
func (k Key) Encrypter(h Header) func(content io.Reader) (io.Reader, error) {
	if k.ID == "" {
		return func(content io.Reader) (io.Reader, error) { return content, nil }
	}
	h.KeyID, h.Salt = k.ID, rand.Text()
	encoded, err := json.Marshal(h)
	h.encoded = encoded
	return func(content io.Reader) (io.Reader, error) {
		if err != nil {
			return nil, err
		}
		encrypted, err := sio.EncryptReader(content, k.config(&h))
		prefix := binary.BigEndian.AppendUint32([]byte(magic), uint32(len(encoded)))
		return io.MultiReader(bytes.NewReader(prefix), bytes.NewReader(encoded), encrypted), err
	}
}

// ReadHeader reads the Header of a file. If the file is not encrypted, it returns nil and consumes nothing.
//
// Errors: errs.Corrupt; those of r.
func ReadHeader(r *bufio.Reader) (*Header, error) {
	prefix, err := r.Peek(len(magic) + 4)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if err != nil || string(prefix[:len(magic)]) != magic {
		return nil, nil
	}
	size := int64(min(binary.BigEndian.Uint32(prefix[len(magic):]), maxHeaderBytes))
	data, err := io.ReadAll(io.LimitReader(r, int64(len(prefix))+size))
	if err != nil {
		return nil, err
	}
	h := &Header{encoded: data[len(prefix):]}
	if err := json.Unmarshal(h.encoded, h); err != nil {
		return nil, damaged(err)
	}
	return h, nil
}

func damaged(err error) error {
	return errs.E(errs.Corrupt, "decrypt backup", "the file is damaged: %w", err).WithHint("use another copy of the backup")
}

// Content decrypts what follows a Header. If that is damaged, the reader fails with errs.Corrupt before it returns the damaged bytes.
func (k Key) Content(h *Header, r io.Reader) (io.Reader, error) {
	content, err := sio.DecryptReader(r, k.config(h))
	return contentReader{content}, err
}

type contentReader struct{ io.Reader }

func (r contentReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if _, isDamage := errors.AsType[sio.Error](err); isDamage {
		err = damaged(err)
	}
	return n, err
}

// Decrypt returns the content of a file that was written with k.
//
// Errors: as for ReadHeader.
func (k Key) Decrypt(file io.Reader) (io.Reader, error) {
	if k.ID == "" {
		return file, nil
	}
	r := bufio.NewReader(file)
	h, err := ReadHeader(r)
	if err != nil {
		return nil, err
	}
	if h == nil {
		return nil, damaged(errors.New("it has no header"))
	}
	if _, err := r.Peek(1); errors.Is(err, io.EOF) { // Empty content has no authenticated end. The caller checks its digest.
		return r, nil
	}
	return k.Content(h, r)
}
