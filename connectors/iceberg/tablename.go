package iceberg

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	icetable "github.com/apache/iceberg-go/table"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
)

// pathIdentifier returns the identifier for a request that names the table in its URL. The library escapes the
// namespace, but would read a percent sign in the table's name as an escape.
func (r *restCatalog) pathIdentifier() icetable.Identifier {
	escaped := slices.Clone(r.identifier)
	last := len(escaped) - 1
	escaped[last] = strings.ReplaceAll(escaped[last], "%", "%25")
	return escaped
}

// restoreName corrects the body of a commit, into which the library has copied the pathIdentifier.
func (r *restCatalog) restoreName(request *http.Request) (err error) {
	if slices.Equal(r.pathIdentifier(), r.identifier) {
		return nil
	}
	var members map[string]json.RawMessage
	if err := errors.Join(json.NewDecoder(request.Body).Decode(&members), request.Body.Close()); err != nil {
		return err
	}
	last := len(r.identifier) - 1
	if members["identifier"], err = json.Marshal(object{"namespace": r.identifier[:last], "name": r.identifier[last]}); err != nil {
		return err
	}
	body, err := json.Marshal(members)
	if err != nil {
		return err
	}
	request.Body, request.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	request.GetBody = nil
	return r.signAgain(request, body)
}

// signAgain replaces the library's SigV4 signature, if there is one.
func (r *restCatalog) signAgain(request *http.Request, body []byte) error {
	service := r.options[optionSigV4]
	if service == "" {
		return nil
	}
	keys, err := r.signing.Credentials.Retrieve(request.Context())
	if err != nil {
		return err
	}
	digest := fmt.Sprintf("%x", sha256.Sum256(body))
	request.Header.Set("X-Amz-Content-Sha256", digest)
	return v4.NewSigner().SignHTTP(request.Context(), keys, request, digest, service, r.signing.Region, time.Now())
}
