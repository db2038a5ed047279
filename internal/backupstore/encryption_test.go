package backupstore

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/trust/seal"
)

func TestEncryption(t *testing.T) {
	kek, err := seal.NewKEK()
	other, otherErr := seal.NewKEK()
	if err := errors.Join(err, otherErr); err != nil {
		t.Fatal(err)
	}
	key := KeyOf(kek)
	through := func(convert func(io.Reader) (io.Reader, error), data []byte) ([]byte, error) {
		r, err := convert(bytes.NewReader(data))
		if err != nil {
			return nil, err
		}
		return io.ReadAll(r)
	}
	var file []byte
	for _, size := range []int{0, 1, 64 << 10, 150_000} {
		content := []byte(strings.Repeat("personal", size)[:size])
		encrypt := key.Encrypter(Header{Summary: []byte(`"prod"`)})
		file, err = through(encrypt, content)
		again, againErr := through(encrypt, content)
		another, anotherErr := through(key.Encrypter(Header{Summary: []byte(`"prod"`)}), content)
		opened, openErr := through(key.Decrypt, file)
		if err := errors.Join(err, againErr, anotherErr, openErr); err != nil || !bytes.Equal(opened, content) {
			t.Fatalf("%d bytes come back as %d: %v", size, len(opened), err)
		}
		if bytes.Contains(file, []byte("personal")) || !bytes.Equal(file, again) || bytes.Equal(file, another) {
			t.Errorf("%d bytes: the content must be hidden, and only the same Encrypter may repeat a file", size)
		}
	}
	flipped := bytes.Clone(file)
	flipped[len(file)/2] ^= 1
	const lastPackage = 150_000%(64<<10) + 32
	for name, damaged := range map[string][]byte{
		"a flipped bit":    flipped,
		"a changed header": bytes.Replace(file, []byte("prod"), []byte("test"), 1),
		"a short header":   file[:20],
		"a missing byte":   file[:len(file)-1],
		"a missing end":    file[:len(file)-lastPackage],
		"no header":        []byte("plain"),
	} {
		if _, err := through(key.Decrypt, damaged); !errors.Is(err, errs.Corrupt) {
			t.Errorf("%s: got %v, want Corrupt", name, err)
		}
	}
	if recovered, err := RecoveryKey(key.ID, kek.Recovery()); err != nil || !bytes.Equal(recovered.Secret, key.Secret) {
		t.Errorf("the recovery key does not give the key: %v", err)
	}
	for _, wrong := range []string{"", other.Recovery()} {
		if _, err := RecoveryKey(key.ID, wrong); !errors.Is(err, errs.Denied) || !strings.Contains(err.Error(), key.ID) {
			t.Errorf("a wrong recovery key gives %v, want Denied with the ID of the right one", err)
		}
	}
}
