package configuration

import (
	"context"
	"maps"
	"net/url"
	"path"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicesx"
)

// secretField is a string field, or a map of strings, whose values are secret. In a configuration, each value is
// replaced by a name such as bmcs/n7/password.
type secretField struct {
	name protoreflect.Name
	// receiver, if set, describes where a record sends the secret. A stored secret is not sent anywhere else, because
	// a user who can edit the file could otherwise obtain it.
	receiver  func(proto.Message) string
	allowsURL bool // a configuration may contain a URL instead of the name
}

// SecretField returns the field of the section's records that holds the names of secrets, or nil. pattern shows the
// form of the names.
func (s Section) SecretField() (f protoreflect.FieldDescriptor, pattern string) {
	if s.secret == nil {
		return nil, ""
	}
	f = s.Field.Message().Fields().ByName(s.secret.name)
	pattern = s.Name
	for _, name := range s.key {
		pattern += "/" + strings.ToUpper(string(name))
	}
	pattern += "/" + string(f.Name())
	if f.IsMap() {
		pattern += "/KEY"
	}
	return f, pattern
}

// replaceSecrets returns a copy of a record in which fn has replaced each value of the secret field.
func (s Section) replaceSecrets(record proto.Message, fn func(name, value string) string) proto.Message {
	if s.secret == nil || record == nil {
		return record
	}
	m := proto.Clone(record).ProtoReflect()
	f := m.Descriptor().Fields().ByName(s.secret.name)
	name := path.Join(s.Name, s.NameOf(record), string(f.Name()))
	switch {
	case !m.Has(f):
	case f.IsMap():
		values := m.Mutable(f).Map()
		for key, v := range values.Range {
			values.Set(key, protoreflect.ValueOfString(fn(name+"/"+key.String(), v.String())))
		}
	default:
		m.Set(f, protoreflect.ValueOfString(fn(name, m.Get(f).String())))
	}
	return m.Interface()
}

// redact returns a record with names in place of its secrets.
func (s Section) redact(record proto.Message) proto.Message {
	return s.replaceSecrets(record, func(name, _ string) string { return name })
}

// resolveSecrets is the inverse of redact. It takes the values from the old record, or else from the request. Its
// errors never quote the field, in which the user may have written the secret itself.
func (s Section) resolveSecrets(w *workspace, old, record proto.Message) (proto.Message, error) {
	if s.secret == nil {
		return record, nil
	}
	stored := map[string]string{}
	s.replaceSecrets(old, func(name, value string) string {
		stored[name] = value
		return value
	})
	isMoved := old != nil && s.secret.receiver != nil && s.secret.receiver(old) != s.secret.receiver(record)
	problems := map[string]*errs.Error{}
	resolved := s.replaceSecrets(record, func(name, text string) string {
		value, isStored := stored[name]
		supplied, isSupplied := w.missingSecrets[name]
		switch {
		case s.secret.allowsURL && strings.Contains(text, "://"):
			return text
		case text != name:
			problems[name] = errs.E(errs.Invalid, "", "expected the name of the secret, which is %s", name).WithHint("never write a secret's value in the file")
		case isStored && !isMoved:
			return value
		case isSupplied:
			return strings.TrimRight(string(supplied), "\r\n")
		case isStored:
			problems[name] = errs.E(errs.Denied, "", "the stored secret %s belongs to another address or certificate", name).WithHint("%s", supplyHint(name))
		default:
			problems[name] = secretNotFound(name)
		}
		return ""
	})
	if len(problems) > 0 {
		return nil, problems[slices.Min(slices.Collect(maps.Keys(problems)))].WithField(string(s.secret.name))
	}
	return resolved, nil
}

// originOf returns a URL's scheme, host and port. The services complete the rest, so it may differ from the stored form.
func originOf(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return address
	}
	return u.Scheme + "://" + u.Host
}

func secretNotFound(name string) *errs.Error {
	return errs.E(errs.NotFound, "", "the cluster does not have the secret %s", name).WithHint("%s", supplyHint(name))
}

func supplyHint(name string) string {
	return "write its value to the file DIR/" + name + ", and add --missing-secrets DIR"
}

// herdSecretSetting has a record without a value for each secret of a herd. Secrets are not pruned, because a
// configuration could not restore them.
func herdSecretSetting() setting {
	return setting{
		key:  []protoreflect.Name{"herd", "path"},
		read: readHerdSecrets,
		put: putAs(func(ctx context.Context, w *workspace, s *v1.PutSecretRequest) error {
			name := "secrets/" + s.Herd + "/" + s.Path
			value, isSupplied := w.missingSecrets[name]
			if !isSupplied {
				return secretNotFound(name).WithField("path")
			}
			return call(ctx, w, v1.SecretServiceServer.Put, &v1.PutSecretRequest{Herd: s.Herd, Path: s.Path, Value: value})
		}),
	}
}

func readHerdSecrets(_ context.Context, w *workspace) ([]proto.Message, error) {
	all, err := herdSecrets(w)
	return slicesx.Map(all, func(s secrets.Secret) proto.Message { return &v1.PutSecretRequest{Herd: s.Herd, Path: s.Path} }), err
}

func secretLimitSetting() setting {
	return setting{
		key: []protoreflect.Name{"herd", "path"},
		read: func(_ context.Context, w *workspace) (records []proto.Message, _ error) {
			all, err := herdSecrets(w)
			for _, s := range all {
				if !s.Limit.IsEmpty() {
					records = append(records, &v1.LimitSecretRequest{Herd: s.Herd, Path: s.Path, Pipelines: s.Limit.Pipelines, Accounts: s.Limit.Accounts})
				}
			}
			return records, err
		},
		put: putWith(v1.SecretServiceServer.Limit),
		remove: func(ctx context.Context, w *workspace, old proto.Message) error {
			limit := old.(*v1.LimitSecretRequest)
			return call(ctx, w, v1.SecretServiceServer.Limit, &v1.LimitSecretRequest{Herd: limit.Herd, Path: limit.Path})
		},
		standalone: true,
	}
}

func herdSecrets(w *workspace) (all []secrets.Secret, _ error) {
	v := w.draft.View()
	herds, err := identity.Herds(v)
	if err != nil {
		return nil, err
	}
	for _, herd := range herds {
		ofHerd, err := secrets.List(v, herd.Name)
		if err != nil {
			return nil, err
		}
		all = append(all, ofHerd...)
	}
	return all, nil
}
