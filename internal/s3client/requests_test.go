package s3client

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

func TestHeadersOfOptions(t *testing.T) {
	isolate(t)
	requests := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := r.Header.Get
		requests <- fmt.Sprintf("%s/%s/%s/%t", h("X-Amz-Server-Side-Encryption"), h("X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id"), h("X-Amz-Request-Payer"), h("Authorization") != "")
	}))
	defer server.Close()
	for _, c := range []struct{ options, secret, upload, read string }{
		{"", "k:s", "///true", "///true"},
		{"kms_key=lake requester_pays=true", "k:s", "aws:kms/lake/requester/true", "//requester/true"},
		{"credentials=anonymous", "", "///false", "///false"},
	} {
		ctx, bucket, key := t.Context(), aws.String("b"), aws.String("k")
		client := must(connect(ctx, optionsOf("endpoint=URL "+c.options, server.URL), c.secret))
		must(client.PutObject(ctx, &s3.PutObjectInput{Bucket: bucket, Key: key}))
		put := <-requests
		must(client.CreateMultipartUpload(ctx, &s3.CreateMultipartUploadInput{Bucket: bucket, Key: key}))
		multipart := <-requests
		must(0, head(ctx, client))
		if read := <-requests; put != c.upload || multipart != c.upload || read != c.read {
			t.Errorf("%s: the requests have %s, %s and %s", c.options, put, multipart, read)
		}
	}
}

// The mock has the limits that Amazon documents for directory buckets.
func TestDirectoryBucket(t *testing.T) {
	isolate(t)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch query := r.URL.Query(); {
		case query.Has("session"):
			fmt.Fprintf(w, `<CreateSessionResult><Credentials><AccessKeyId>k</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken>
				<Expiration>%s</Expiration></Credentials></CreateSessionResult>`, time.Now().Add(time.Hour).UTC().Format(time.RFC3339))
		case query.Has("start-after"), r.Header.Get("Content-MD5") != "", r.Method == http.MethodGet && query.Get("prefix") != "log/":
			w.WriteHeader(http.StatusNotImplemented)
		case r.Method == http.MethodGet:
			fmt.Fprint(w, "<ListBucketResult>")
			for _, name := range []string{"v3", "w", "v1", "v2"} {
				fmt.Fprintf(w, "<Contents><Key>log/%s</Key></Contents>", name)
			}
			fmt.Fprint(w, "</ListBucketResult>")
		}
	}))
	defer server.Close()
	ctx, bucket := t.Context(), aws.String("lake--usw2-az1--x-s3")
	client := must(connect(ctx, optionsOf("endpoint=URL", server.URL), "k:s"))
	var names []string
	for o, err := range Objects(ctx, client, &s3.ListObjectsV2Input{Bucket: bucket, Prefix: aws.String("log/v"), StartAfter: aws.String("log/v1")}) {
		names = append(names, must(o, err).Name)
	}
	if !slices.Equal(names, []string{"log/v2", "log/v3"}) {
		t.Errorf("listed %v", names)
	}
	must(client.ListMultipartUploads(ctx, &s3.ListMultipartUploadsInput{Bucket: bucket, Prefix: aws.String("log/v")}))
	body, sum, err := Body(strings.NewReader("rows"), 0, 4)
	must(client.PutObject(ctx, &s3.PutObjectInput{Bucket: bucket, Key: aws.String("k"), Body: must(body, err), ContentMD5: sum}))
}
