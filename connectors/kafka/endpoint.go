package kafka

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/trust"
)

// Options of @source and @sink.
const (
	optionFrom         = "from"
	optionTo           = "to"
	optionKey          = "key"
	optionHeaders      = "headers"
	optionTimestamp    = "timestamp"
	optionPartition    = "partition"
	optionOffset       = "offset"
	optionSASL         = "sasl"
	optionTLS          = "tls"
	optionServers      = "servers"
	optionBrokers      = "brokers"
	optionProtocol     = "protocol"
	optionRegistry     = "registry"
	optionMessages     = "messages"
	optionUnknown      = "unknown_schema"
	optionType         = "message_type"
	optionMode         = "mode"
	optionOperation    = "operation"
	optionChanges      = "changes"
	optionEncodings    = "encodings"
	optionUnavailable  = "unavailable"
	optionTransactions = "transactions"

	optionTransactionTopic = "transaction_topic"
)

// serversEnv is the environment variable that Kafka clients conventionally use for the bootstrap servers.
const serversEnv = "KAFKA_BOOTSTRAP_SERVERS"

// Values of sasl=.
const (
	saslPlain    = "plain"
	saslScram256 = "scram-sha-256"
	saslScram512 = "scram-sha-512"
)

// parsedEndpoint holds an endpoint's brokers, topic and options.
type parsedEndpoint struct {
	brokers         []string // host:port
	extraBrokers    []string // other brokers that the cluster may advertise, as host:port or *.suffix:port
	topic           string
	sasl            string
	tls, plaintext  bool // tls=true and tls=false; see usesTLS
	options         map[string]string
	maxVersions     *kversion.Versions // nil unless protocol= is set
	from, to        position           // sources only
	columns         metadataColumns    // sources only
	keyColumn       string             // the sink column that holds the message key; may be empty
	table           *tableOptions      // nil unless a source has changes=
	upsert          *upsert            // nil unless a sink has mode=upsert
	ownership       *connector.Ownership
	replaces        bool     // see connector.Endpoint
	registryURLs    []string // schema registry URLs; if empty, messages are plain JSON
	writesJSON      bool     // a sink with a registry writes JSON instead of Avro
	writesProtobuf  bool
	rejectsUnknown  bool // if a message's schema is unknown or unreadable, the source rejects the message instead of failing
	maxMessageBytes int  // size limit for a sink's messages
	compacted       bool // a sink's topic requires a key for every message
}

// parseEndpoint parses an endpoint. If the URI has no brokers, they come from the environment of the user who
// submits the pipeline.
func parseEndpoint(e connector.Endpoint) (parsedEndpoint, error) {
	hosts, topic, _ := strings.Cut(strings.TrimPrefix(e.URI, "kafka://"), "/")
	hosts = cmp.Or(hosts, e.Options[optionServers], os.Getenv(serversEnv))
	p := parsedEndpoint{topic: topic, sasl: e.Options[optionSASL], ownership: e.Ownership, replaces: e.Replaces}
	if err := checkURI(hosts, topic); err != nil {
		err.Field = "uri"
		return parsedEndpoint{}, err
	}
	var err error
	if p.brokers, err = connector.Servers(hosts, "9092"); err != nil {
		return parsedEndpoint{}, err
	}
	names := []string{
		optionFrom, optionTo, optionKey, optionHeaders, optionTimestamp, optionPartition, optionOffset, optionSASL, optionTLS, optionServers, optionBrokers, optionProtocol,
		optionRegistry, optionUnknown, optionChanges, optionOperation, optionEncodings, optionUnavailable, optionTransactions, optionTransactionTopic,
		trust.OptionAllowHTTP,
	}
	if e.Sink {
		names = []string{optionKey, optionSASL, optionTLS, optionServers, optionBrokers, optionProtocol, optionRegistry, optionMessages, optionType, optionMode, optionOperation, trust.OptionAllowHTTP}
	}
	for name := range e.Options {
		if !slices.Contains(names, name) {
			return parsedEndpoint{}, connector.InvalidField(name, "use one of these options: "+strings.Join(names, ", "), "a Kafka %s has no option %s", blockKind(e.Sink), name)
		}
	}
	if p.extraBrokers, err = parseExtraBrokers(e.Options[optionBrokers]); err != nil {
		return parsedEndpoint{}, err
	}
	if release := e.Options[optionProtocol]; release != "" {
		if p.maxVersions = kversion.FromString(release); p.maxVersions == nil || strings.HasPrefix(strings.TrimPrefix(release, "v"), "0") {
			return parsedEndpoint{}, connector.InvalidField(optionProtocol, `name a release from 1.0 on, such as protocol="2.0"`, "unsupported Kafka release %q", release)
		}
	}
	p.options = e.Options
	if err := p.parseSecurityOptions(e.Options[optionTLS]); err != nil {
		return parsedEndpoint{}, err
	}
	if err := p.parseRegistryOptions(e.Options); err != nil {
		return parsedEndpoint{}, err
	}
	if e.Sink {
		err = p.parseSinkOptions(e)
		return p, err
	}
	if p.table, err = parseTableOptions(e); err != nil {
		return parsedEndpoint{}, err
	}
	if e.Follow && e.Options[optionTo] != "" {
		return parsedEndpoint{}, connector.InvalidField(optionTo, "remove to= or follow=true", "to= cannot be used when following a topic")
	}
	return p, p.parseSourceOptions(e.Options)
}

// parseExtraBrokers parses the value of brokers=.
func parseExtraBrokers(text string) ([]string, error) {
	if text == "" {
		return nil, nil
	}
	brokers, err := connector.Servers(text, "9092")
	if err != nil || slices.ContainsFunc(brokers, func(a string) bool {
		name := strings.TrimPrefix(a, "*.")
		return name[0] == ':' || strings.ContainsAny(name, "*${}@/ ")
	}) {
		return nil, connector.InvalidField(optionBrokers, "use a comma-separated list of HOST:PORT or *.example.org:PORT", "invalid broker list %q", text)
	}
	return brokers, nil
}

// parseSourceOptions parses the options that only a source has.
func (p *parsedEndpoint) parseSourceOptions(options map[string]string) (err error) {
	if p.from, err = parsePositionOption(optionFrom, options[optionFrom], earliest); err != nil {
		return err
	}
	if p.to, err = parsePositionOption(optionTo, options[optionTo], latest); err != nil {
		return err
	}
	p.columns = metadataColumns{
		key: memberPrefix(options[optionKey]), headers: memberPrefix(options[optionHeaders]), timestamp: memberPrefix(options[optionTimestamp]),
		partition: memberPrefix(options[optionPartition]), offset: memberPrefix(options[optionOffset]),
	}
	return nil
}

func blockKind(sink bool) string {
	if sink {
		return "sink"
	}
	return "source"
}

func checkURI(hosts, topic string) *connector.Error {
	const formHint = "use the form kafka://HOST:PORT/TOPIC"
	switch {
	case strings.Contains(hosts, "@"):
		return connector.Invalid(`store USER:PASSWORD in a secret, and reference it with @secret("PATH", as="auth")`, "the URI contains credentials")
	case hosts == "":
		return connector.Invalid(formHint+", or set "+serversEnv, "the URI does not specify a server")
	case strings.ContainsAny(hosts, "${}"):
		return connector.Invalid("use literal server names, and put parameters after them", "a server name cannot contain a parameter")
	case topic == "":
		return connector.Invalid(formHint, "the URI does not specify a topic")
	case strings.ContainsAny(topic, "/?#*, "):
		return connector.Invalid(formHint+"; put other settings in options of the block, such as from=latest", "invalid topic name %q", topic)
	}
	return nil
}

// parseSecurityOptions validates sasl= and parses text, which is the value of tls=.
func (p *parsedEndpoint) parseSecurityOptions(text string) error {
	mechanisms := []string{saslPlain, saslScram256, saslScram512}
	if p.sasl != "" && !slices.Contains(mechanisms, p.sasl) {
		return connector.InvalidField(optionSASL, "use one of "+strings.Join(mechanisms, ", "), "unsupported SASL mechanism %q", p.sasl)
	}
	if text == "" {
		return nil
	}
	useTLS, err := strconv.ParseBool(text)
	if err != nil {
		return connector.InvalidField(optionTLS, "use true or false", "%q is not a boolean", text)
	}
	p.tls, p.plaintext = useTLS, !useTLS
	return nil
}

// usesTLS reports whether the connection to a broker uses TLS. The brokers that a cluster advertises may be on other machines than
// those in the URI.
func (p *parsedEndpoint) usesTLS(broker string, c credentials) bool {
	return p.tls || !p.plaintext && c.Kafka != "" && trust.NeedsTLS(broker)
}

// Plan implements connector.Connector. A sink is exactly-once (Facts.Once) and may reject individual rows
// (Facts.Refuses).
func (*kafkaConnector) Plan(e connector.Endpoint) (connector.Facts, error) {
	p, err := parseEndpoint(e)
	if err != nil {
		return connector.Facts{}, err
	}
	hosts := slices.Sorted(slices.Values(slices.Concat(p.registryHosts(), p.brokers, p.extraBrokers)))
	options := e.Options
	if strings.HasPrefix(e.URI, "kafka:///") {
		options = map[string]string{optionServers: strings.Join(p.brokers, ",")}
		maps.Copy(options, e.Options)
	}
	facts := connector.Facts{
		Hosts: slices.Compact(hosts), Format: "jsonl", Once: e.Sink, Options: options,
		Refuses: e.Sink, Seldom: e.Sink && (p.registryURLs == nil || p.writesJSON), // Seldom makes a @dlq optional. Oversized rows are rare, but Avro schema mismatches are not.
		Namespace: "kafka://" + p.brokers[0], Name: p.topic,
	}
	if p.table != nil {
		facts.Operation, facts.Keyed = p.table.operation.column, true
		facts.Log, facts.Login = strings.Join(slices.Sorted(slices.Values(p.brokers)), ","), fmt.Sprintf("%s %t %t %s", p.sasl, p.tls, p.plaintext, e.Options[optionProtocol])
		if p.table.splitsTransactions { // It needs no shared feed. Without any Log, setting the option would invalidate its state.
			facts.Log += " " + e.Block
		}
	}
	return facts, nil
}
