package bucket

import (
	"net/url"
	"regexp"
	"strings"

	"github.com/runink/runink/internal/authorities"
	"github.com/runink/runink/internal/errs"
)

// Location is a folder in a bucket.
type Location struct {
	Endpoint string `json:"endpoint"` // a URL without a path
	Region   string `json:"region"`
	Name     string `json:"bucket"`
	Folder   string `json:"folder"` // without a slash at either end
	// InHost says that the bucket's name stands before the endpoint's host, and not in the path.
	InHost bool   `json:"in_host,omitempty"`
	CA     string `json:"ca,omitempty"` // PEM; empty: the public roots
}

const opLocate = "name the S3 store"

var (
	// These characters need no escapes, which servers sign in different ways.
	uriForm    = regexp.MustCompile(`^s3://([a-z0-9][a-z0-9.-]{1,62})((?:/[\w-][\w.-]*)*)/?$`)
	regionForm = regexp.MustCompile(`^[\w-]+$`)
)

// Locate takes s3://BUCKET/FOLDER apart. Without an endpoint the bucket is at Amazon, and needs a region.
//
// Errors: errs.Invalid, with the name of the argument as the field.
func Locate(uri, endpoint, region, ca string) (Location, error) {
	m := uriForm.FindStringSubmatch(uri)
	if m == nil {
		return Location{}, errs.E(errs.Invalid, opLocate, "it is not a bucket with a folder").WithField("uri").
			WithHint("write s3://BUCKET/FOLDER, with letters, digits, dots, hyphens and underscores")
	}
	l := Location{Endpoint: strings.TrimSuffix(endpoint, "/"), Region: region, Name: m[1], Folder: strings.TrimPrefix(m[2], "/"), CA: ca}
	if region == "" && endpoint != "" {
		l.Region = "us-east-1" // Signatures need one, and other servers than Amazon's take this.
	}
	if !regionForm.MatchString(l.Region) {
		return l, errs.E(errs.Invalid, opLocate, "%q is not a region", region).WithField("region").
			WithHint("name the region of a bucket at Amazon, like eu-central-1, or the endpoint of another server")
	}
	if endpoint == "" {
		// Amazon's certificates do not cover the names of buckets with dots.
		l.Endpoint, l.InHost = "https://s3."+region+".amazonaws.com", !strings.Contains(l.Name, ".")
	}
	u, err := url.Parse(l.Endpoint)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || l.Endpoint != u.Scheme+"://"+u.Host {
		return l, errs.E(errs.Invalid, opLocate, "the endpoint is not an http or https URL with only a host").WithField("endpoint").
			WithHint("write it like https://s3.example.com:9000")
	}
	if ca == "" {
		return l, nil
	}
	if u.Scheme != "https" {
		return l, errs.E(errs.Invalid, opLocate, "a certificate authority is given, and the connection would have no TLS").WithField("ca").
			WithHint("write the endpoint with https://")
	}
	_, err = authorities.Pool(ca)
	return l, err
}

// URI names an object, or with an empty name the folder, as S3's tools do.
func (l Location) URI(name string) string { return "s3://" + l.Name + "/" + l.Folder + "/" + name }

func (l Location) root() string {
	if l.InHost {
		return strings.Replace(l.Endpoint, "://", "://"+l.Name+".", 1)
	}
	return l.Endpoint + "/" + l.Name
}

func (l Location) url(name string) string { return l.root() + "/" + l.Folder + "/" + name }

// Keys are the credentials for a bucket.
type Keys struct{ ID, Secret string }

// ParseKeys reads KEY:SECRET. Its error quotes nothing of the text.
func ParseKeys(text string) (Keys, error) {
	text = strings.TrimSpace(text)
	id, secret, _ := strings.Cut(text, ":")
	if id == "" || secret == "" || strings.ContainsAny(text, " \t\r\n\"") {
		return Keys{}, errs.E(errs.Invalid, opLocate, "the credentials do not have the form KEY:SECRET").WithField("credentials").
			WithHint("write the id of the access key, a colon and the secret key on one line")
	}
	return Keys{id, secret}, nil
}
