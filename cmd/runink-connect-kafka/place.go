package main

import (
	"cmp"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/sdk/connector"
)

// Keys of @source and @sink.
const (
	optionFrom      = "from"
	optionTo        = "to"
	optionKey       = "key"
	optionHeaders   = "headers"
	optionTimestamp = "timestamp"
	optionPartition = "partition"
	optionOffset    = "offset"
	optionSASL      = "sasl"
	optionTLS       = "tls"
	optionServers   = "servers"
	optionBrokers   = "brokers"
	optionRegistry  = "registry"
	optionMessages  = "messages"
	optionUnknown   = "unknown_schema"
)

// serversEnv is where programs for Kafka are commonly told its servers.
const serversEnv = "KAFKA_BOOTSTRAP_SERVERS"

// Values of sasl=.
const (
	saslPlain    = "plain"
	saslScram256 = "scram-sha-256"
	saslScram512 = "scram-sha-512"
)

// place is where an endpoint's messages are.
type place struct {
	brokers        []string // host:port
	others         []string // servers that those may name, as host:port or *.suffix:port
	topic          string
	sasl           string
	tls            bool
	from, to       position // of a source
	columns        columns  // of a source
	key            string   // the column of a sink with the messages' keys; it may be empty
	registry       []string // addresses of a schema registry; none: messages are plain JSON
	json           bool     // a sink's messages with a schema are JSON instead of Avro
	rejectsUnknown bool     // a source's message whose schema is unknown or cannot be read is a rejected row
	largest        int      // of a sink's messages, in bytes
	compacted      bool     // the topic of a sink takes only messages with a key
}

// locate takes an endpoint apart. Servers that the URI leaves out come from the variable of whoever submits the pipeline.
func locate(e connector.Endpoint) (place, error) {
	hosts, topic, _ := strings.Cut(strings.TrimPrefix(e.URI, "kafka://"), "/")
	hosts = cmp.Or(hosts, e.Options[optionServers], os.Getenv(serversEnv))
	p := place{topic: topic, sasl: e.Options[optionSASL]}
	if err := checkURI(hosts, topic); err != nil {
		err.Field = "uri"
		return place{}, err
	}
	var err error
	if p.brokers, err = connector.Servers(hosts, "9092"); err != nil {
		return place{}, err
	}
	names := []string{optionFrom, optionTo, optionKey, optionHeaders, optionTimestamp, optionPartition, optionOffset, optionSASL, optionTLS, optionServers, optionBrokers, optionRegistry, optionUnknown}
	if e.Sink {
		names = []string{optionKey, optionSASL, optionTLS, optionServers, optionBrokers, optionRegistry, optionMessages}
	}
	for name := range e.Options {
		if !slices.Contains(names, name) {
			return place{}, connector.InvalidField(name, "it takes "+strings.Join(names, ", "), "a %s in Kafka has no option %s", kind(e.Sink), name)
		}
	}
	if p.others, err = othersOf(e.Options[optionBrokers]); err != nil {
		return place{}, err
	}
	if err := p.secure(e.Options[optionTLS]); err != nil {
		return place{}, err
	}
	if err := p.schemas(e.Options); err != nil {
		return place{}, err
	}
	if e.Sink {
		p.key = e.Options[optionKey]
		return p, p.checkKey(e.Columns)
	}
	if e.Follow && e.Options[optionTo] != "" {
		return place{}, connector.InvalidField(optionTo, "remove to= or follow=true", "a topic that is followed has no end")
	}
	return p, p.choose(e.Options)
}

// othersOf reads the value of brokers=.
func othersOf(text string) ([]string, error) {
	if text == "" {
		return nil, nil
	}
	others, err := connector.Servers(text, "9092")
	if err != nil || slices.ContainsFunc(others, func(a string) bool {
		name := strings.TrimPrefix(a, "*.")
		return name[0] == ':' || strings.ContainsAny(name, "*${}@/ ")
	}) {
		return nil, connector.InvalidField(optionBrokers, "write HOST:PORT or *.example.org:PORT, with commas between several", "%q does not name servers", text)
	}
	return others, nil
}

// choose takes what a source has of its own.
func (p *place) choose(options map[string]string) (err error) {
	if p.from, err = positionOf(optionFrom, options[optionFrom], earliest); err != nil {
		return err
	}
	if p.to, err = positionOf(optionTo, options[optionTo], latest); err != nil {
		return err
	}
	p.columns = columns{
		key: columnOf(options[optionKey]), headers: columnOf(options[optionHeaders]), timestamp: columnOf(options[optionTimestamp]),
		partition: columnOf(options[optionPartition]), offset: columnOf(options[optionOffset]),
	}
	return nil
}

func kind(sink bool) string {
	if sink {
		return "sink"
	}
	return "source"
}

func checkURI(hosts, topic string) *connector.Error {
	const form = "write kafka://HOST:PORT/TOPIC"
	switch {
	case strings.Contains(hosts, "@"):
		return connector.Invalid(`put USER:PASSWORD into a secret, and name it with @secret("PATH", as="auth")`, "the URI holds credentials")
	case hosts == "":
		return connector.Invalid(form+", or set "+serversEnv, "the URI names no server")
	case strings.ContainsAny(hosts, "${}"):
		return connector.Invalid("write the names of the servers, and parameters behind them", "a parameter cannot name a server")
	case topic == "":
		return connector.Invalid(form, "the URI names no topic")
	case strings.ContainsAny(topic, "/?#*, "):
		return connector.Invalid(form+"; what else there is to say are keys of the block, such as from=latest", "%q is not the name of a topic", topic)
	}
	return nil
}

// secure decides how the servers are talked to.
func (p *place) secure(text string) error {
	mechanisms := []string{saslPlain, saslScram256, saslScram512}
	if p.sasl != "" && !slices.Contains(mechanisms, p.sasl) {
		return connector.InvalidField(optionSASL, "write one of "+strings.Join(mechanisms, ", "), "%q is no way to log in that is known here", p.sasl)
	}
	if text == "" {
		if p.sasl == saslPlain {
			return connector.InvalidField(optionSASL, "write tls=true as well, or tls=false if everybody on the way may see the password", "sasl=plain sends the password as it is")
		}
		return nil
	}
	yes, err := strconv.ParseBool(text)
	if err != nil {
		return connector.InvalidField(optionTLS, "write true or false", "%q is not a truth value", text)
	}
	p.tls = yes
	return nil
}

func (p *place) checkKey(columns []connector.Column) error {
	has := func(c connector.Column) bool { return c.Name == p.key }
	if p.key == "" || len(columns) == 0 || slices.ContainsFunc(columns, has) { // without columns, they are not known yet
		return nil
	}
	return connector.InvalidField(optionKey, "name a column that the sink gets", "the rows have no column %s", p.key)
}

// Plan implements connector.Connector.
func (*queue) Plan(e connector.Endpoint) (connector.Facts, error) {
	p, err := locate(e)
	if err != nil {
		return connector.Facts{}, err
	}
	hosts := slices.Sorted(slices.Values(slices.Concat(p.registryHosts(), p.brokers, p.others)))
	options := e.Options
	if strings.HasPrefix(e.URI, "kafka:///") {
		options = map[string]string{optionServers: strings.Join(p.brokers, ",")}
		maps.Copy(options, e.Options)
	}
	return connector.Facts{
		Hosts: slices.Compact(hosts), Format: "jsonl", Once: e.Sink, Options: options,
		Refuses: e.Sink, Seldom: e.Sink && (p.registry == nil || p.json), // too large ones; others do not fit a schema
		Namespace: "kafka://" + p.brokers[0], Name: p.topic,
	}, nil
}
