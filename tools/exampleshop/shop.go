// Package exampleshop provides the environment for examples/shop: local S3, PostgreSQL and Kafka servers that hold
// the data of a fictional shop.
//
// It starts and populates the servers, provides the settings that a pipeline needs to reach them, and reads a run's
// output. It does not run pipelines.
package exampleshop

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/jackc/pgx/v5"
	"github.com/parquet-go/parquet-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/runink/runink/tools/servers"
)

// These names must match the pipeline.
const (
	bucket    = "shop"
	reportKey = "reports/sales.parquet"
	topic     = "large-orders"
)

const partitions = 3 // number of partitions in the topic

// Shop holds the servers and their data. The servers stop when their owner ends.
type Shop struct {
	store       *servers.S3
	database    *servers.Postgres
	kafka       *servers.Kafka
	readOffsets map[int32]kgo.Offset // offsets up to which Result has read the topic
}

// Start starts and populates the servers. host is the name by which machines on another network reach this machine.
func Start(ctx context.Context, owner servers.Owner, host string) (*Shop, error) {
	s := &Shop{store: servers.StartS3(owner), database: servers.StartPostgres(owner), kafka: servers.StartKafka(owner, servers.KafkaOptions{SecondName: host})}
	s.store.Bucket(owner, bucket)
	orders, people := makeData()
	if err := s.storeOrders(ctx, orders); err != nil {
		return nil, fmt.Errorf("store the orders: %w", err)
	}
	if err := s.storeCustomers(ctx, people); err != nil {
		return nil, fmt.Errorf("store the customers: %w", err)
	}
	c, err := kgo.NewClient(kgo.SeedBrokers(s.kafka.Address))
	if err != nil {
		return nil, err
	}
	defer c.Close()
	s.readOffsets = map[int32]kgo.Offset{}
	for p := range int32(partitions) {
		s.readOffsets[p] = kgo.NewOffset().At(0)
	}
	if _, err := kadm.NewClient(c).CreateTopic(ctx, partitions, 1, nil, topic); err != nil {
		return nil, fmt.Errorf("create the topic: %w", err)
	}
	return s, nil
}

func (s *Shop) client() *s3.Client {
	return s3.New(s3.Options{
		BaseEndpoint: &s.store.Endpoint, UsePathStyle: true, Region: "us-east-1",
		Credentials: credentials.NewStaticCredentialsProvider(s.store.Key, s.store.Secret, ""),
	})
}

func (s *Shop) storeOrders(ctx context.Context, days [][]order) error {
	c := s.client()
	for _, list := range days {
		var file bytes.Buffer
		if err := parquet.Write(&file, list); err != nil {
			return err
		}
		key := fmt.Sprintf("orders/day=%s/orders.parquet", dayName(list[0].Day))
		if _, err := c.PutObject(ctx, &s3.PutObjectInput{Bucket: aws.String(bucket), Key: &key, Body: bytes.NewReader(file.Bytes())}); err != nil {
			return err
		}
	}
	return nil
}

func (s *Shop) storeCustomers(ctx context.Context, people []customer) error {
	// Override environment settings such as PGSSLMODE, which are meant for the user's own server.
	const settings = "?sslmode=disable"
	c, err := pgx.Connect(ctx, fmt.Sprintf("postgres://%s:%s@%s/postgres%s", s.database.User, s.database.Password, s.database.Address, settings))
	if err != nil {
		return err
	}
	defer c.Close(ctx)
	if _, err := c.Exec(ctx, "CREATE DATABASE shop"); err != nil {
		return err
	}
	shop, err := pgx.Connect(ctx, fmt.Sprintf("postgres://%s:%s@%s/shop%s", s.database.User, s.database.Password, s.database.Address, settings))
	if err != nil {
		return err
	}
	defer shop.Close(ctx)
	if _, err := shop.Exec(ctx, "CREATE TABLE customers (id bigint PRIMARY KEY, name text NOT NULL, country text NOT NULL)"); err != nil {
		return err
	}
	_, err = shop.CopyFrom(ctx, pgx.Identifier{"customers"}, []string{"id", "name", "country"}, pgx.CopyFromSlice(len(people), func(i int) ([]any, error) {
		return []any{people[i].ID, people[i].Name, people[i].Country}, nil
	}))
	return err
}

// LocalEnv returns the environment variables that point commands on this machine at the servers and provide the
// pipeline's secrets for a local run.
func (s *Shop) LocalEnv() []string {
	out := serverEnv(s.address(), s.database.Address, s.kafka.Address)
	for _, secret := range s.secrets() {
		out = append(out, "RUNINK_SECRET_"+strings.ToUpper(strings.ReplaceAll(secret.path, "/", "_"))+"="+secret.value)
	}
	return append(out, "AWS_ACCESS_KEY_ID="+s.store.Key, "AWS_SECRET_ACCESS_KEY="+s.store.Secret) // for `runink show`
}

// Offer calls expose to make each server reachable from another network. It returns the addresses to use from that
// network, and the environment variables that pass those addresses to a pipeline.
func (s *Shop) Offer(expose func(server string) (string, error)) (addresses, variables []string, err error) {
	for _, server := range []string{s.address(), s.database.Address, s.kafka.Second} {
		address, err := expose(server)
		if err != nil {
			return nil, nil, err
		}
		addresses = append(addresses, address)
	}
	// The database's certificate is self-signed, and is not for the name that the other network uses.
	return addresses, append(serverEnv(addresses[0], addresses[1], addresses[2]), "PGSSLMODE=require"), nil
}

func (s *Shop) address() string { return strings.TrimPrefix(s.store.Endpoint, "http://") }

func serverEnv(store, database, kafka string) []string {
	host, port, err := net.SplitHostPort(database)
	if err != nil {
		panic(err) // the address of a running server is always valid
	}
	return []string{"AWS_ENDPOINT_URL=http://" + store, "PGHOST=" + host, "PGPORT=" + port, "KAFKA_BOOTSTRAP_SERVERS=" + kafka}
}

// secrets returns the secrets that the pipeline references.
func (s *Shop) secrets() []secret {
	return []secret{{"crm/reader", s.database.User + ":" + s.database.Password}, {"lake/keys", s.store.Key + ":" + s.store.Secret}}
}

type secret struct{ path, value string }

// herd is the herd in which the pipeline runs, as specified in its .dsl file.
const herd = "shop"

// Command is a runink command line.
type Command struct {
	Args  []string
	Input string // standard input
}

// Prepare returns the commands that set up a cluster to run the pipeline and allow it to connect to hosts.
func (s *Shop) Prepare(hosts []string) []Command {
	out := []Command{
		{Args: []string{"herd", "put", herd}},
		{Args: append([]string{"herd", "egress", "allow", herd}, hosts...)},
	}
	for _, secret := range s.secrets() {
		out = append(out, Command{Args: []string{"secret", "put", "--herd", herd, secret.path}, Input: secret.value})
	}
	return out
}
