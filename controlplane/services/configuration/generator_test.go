package configuration_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"buf.build/gen/go/bufbuild/protovalidate/protocolbuffers/go/buf/validate"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/services/configuration"
)

// generator makes random records from the descriptors and their rules. Many of them are invalid.
type generator struct {
	*rand.Rand
	address string // HOST:PORT of the test's own server, for all settings that name one
}

func pick[T any](g generator, values ...T) T { return values[g.IntN(len(values))] }

func (g generator) record(s configuration.Section) proto.Message {
	c := (&v1.Configuration{}).ProtoReflect()
	if strings.HasPrefix(s.Name, "site.") {
		c = (&v1.Site{}).ProtoReflect()
	}
	value := c.NewField(s.Field)
	if s.Field.IsList() {
		value = value.List().NewElement()
	}
	g.fill(value.Message())
	configuration.SetDefaults(value.Message().Interface())
	return value.Message().Interface()
}

func (g generator) fill(m protoreflect.Message) {
	const usual = " name herd herds uid gid path selector when count nodes start end on id node role digest url group address from message labels "
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		isUsual := strings.Contains(usual, " "+string(f.Name())+" ")
		if !configuration.IsSetting(f) || isUsual && g.IntN(20) == 0 || !isUsual && g.IntN(3) > 0 {
			continue
		}
		rules, _ := proto.GetExtension(f.Options(), validate.E_Field).(*validate.FieldRules)
		switch {
		case f.IsMap():
			key := pick(g, map[protoreflect.Name][]string{"set": {"comment"}, "named": {"gpu", "gpu/h100"}, "labels": {"pool", "rack", "resource/fpga"}}[f.Name()]...)
			m.Mutable(f).Map().Set(protoreflect.ValueOfString(key).MapKey(), g.scalar(f.MapValue(), rules.GetMap().GetValues()))
		case f.IsList():
			list := m.Mutable(f).List()
			for range pick(g, 1, 1, 2) {
				if f.Message() != nil {
					g.fill(list.AppendMutable().Message())
				} else {
					list.Append(g.scalar(f, rules.GetRepeated().GetItems()))
				}
			}
		case f.Message() != nil && f.Message().Name() != "Duration":
			g.fill(m.Mutable(f).Message())
		default:
			m.Set(f, g.scalar(f, rules))
		}
	}
}

func (g generator) scalar(f protoreflect.FieldDescriptor, rules *validate.FieldRules) protoreflect.Value {
	switch f.Kind() {
	case protoreflect.BoolKind:
		return protoreflect.ValueOfBool(true)
	case protoreflect.MessageKind:
		return protoreflect.ValueOfMessage(durationpb.New(pick(g, time.Hour, 90*time.Second, 1500*time.Millisecond)).ProtoReflect())
	case protoreflect.Int32Kind:
		return protoreflect.ValueOfInt32(pick[int32](g, 0, 3, 5, 1000))
	case protoreflect.Uint32Kind:
		return protoreflect.ValueOfUint32(pick[uint32](g, 2001, 2002, 2003, 2004, 1<<30))
	case protoreflect.Int64Kind:
		return protoreflect.ValueOfInt64(g.number(f, rules.GetInt64()))
	}
	if in := rules.GetString().GetIn(); len(in) > 0 {
		return protoreflect.ValueOfString(pick(g, in...))
	}
	return protoreflect.ValueOfString(g.text(f))
}

func (g generator) number(f protoreflect.FieldDescriptor, rules *validate.Int64Rules) int64 {
	const year2100 = 4102444800
	switch f.Name() {
	case "start":
		return year2100 + g.Int64N(3)*3600
	case "end":
		return year2100 + (2+g.Int64N(3))*3600
	}
	n := pick[int64](g, 0, 61, 1000, 7200, 3*86400, 1<<20+1, 1536<<20, 1<<40)
	if rules.HasLte() {
		return min(n, rules.GetLte())
	}
	return n
}

// text chooses from few values, so that records refer to each other and collide.
func (g generator) text(f protoreflect.FieldDescriptor) string {
	herds, users, qos := []string{"analytics", "lab", "ops"}, []string{"ada", "bob", "eve"}, []string{"long", "short"}
	url := "http://" + g.address
	values := map[string][]string{
		"Herd.name": herds, "JobAccount.name": herds, "herd": herds, "herds": herds, "deny_herds": herds,
		"User.name": users, "users": users, "QOS.name": qos, "qos": qos, "allow_qos": qos, "deny_qos": qos,
		"Budget.name": {"lab", "ada@analytics", "qos=long"}, "name": {"a", "no", "1e3", "null"}, "partition": {"a"},
		"nodes": {"w1", "w2", "w10"}, "submit_hosts": {"w1", "w2"}, "node": {"m1", "m2", "m3"},
		"LabelsEntry.value": {"true", "2", ""}, "selector": {"pool", "rack=2"}, "when": {"gpus > 0", `account == "a: b"`},
		"egress": {g.address, "*.example.test:443"}, "url": {url, url + "/v1"}, "webhook": {url + "/hook/token"},
		"MailServer.address": {g.address}, "address": {"fluent://" + g.address}, "from": {"a@example.test"}, "mail": {"b@example.test"},
		"job_domains": {"example.test"}, "secret": {"token"}, "ca": {""}, "prices": {"m=1/2 USD"}, "PutLLMProviderRequest.options": {`{"seed": 1}`},
		"path": {"/home", "/data/", "/var/lib/../x"}, "home": {"/home/ä b"}, "nfs": {"127.0.0.1:/export"}, "forward_to": {"/opt/slurm"},
		"logins": {"user:a@example.test", "user:b@example.test", "account:lab/a"}, "devices": {"/dev/cxi*"}, "sockets": {"/run/x.sock"},
		"id": {"52:54:00:00:00:01", "52:54:00:00:00:02"}, "digest": {fmt.Sprintf("sha256:%064x", 1), fmt.Sprintf("sha256:%064x", 2)},
		"AccountNames.slurm": {"chem_lab", "Other"}, "AccountNames.groups": {"staff"},
		"install": {"path:/dev/sda"}, "subnet": {"10.20.0.0/16"},
	}
	for _, key := range []string{string(f.Parent().Name()) + "." + string(f.Name()), string(f.Name())} {
		if values[key] != nil {
			return pick(g, values[key]...)
		}
	}
	return pick(g, "plain", "yes", "~", "007", " # x: [y]", "two\nlines\n", "\ttab", "<<", "naïve ☃")
}
