package s3client

import (
	"crypto/md5"
	"encoding/base64"
	"io"

	"github.com/aws/aws-sdk-go-v2/aws"
)

// Body returns a range of the content and its Content-MD5. Amazon rejects an upload without a checksum if Object
// Lock applies.
func Body(content io.ReaderAt, offset, size int64) (io.Reader, *string, error) {
	sum := md5.New()
	_, err := io.Copy(sum, io.NewSectionReader(content, offset, size))
	return io.NewSectionReader(content, offset, size), aws.String(base64.StdEncoding.EncodeToString(sum.Sum(nil))), err
}
