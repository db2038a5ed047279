package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/runink/runink/tools/servers"
)

// connected is what the cases of the group connect share. Their pipelines are written when the addresses of the
// servers are known.
type connected struct {
	b    *bench
	dir  string
	rows int
	s3   *servers.S3
	db   *servers.Postgres

	kafka *servers.Kafka
	nats  string // USER:PASSWORD
}

// connectGroup measures pipelines that read from and write to other systems, on this machine.
func connectGroup(ctx context.Context, b *bench) error {
	if _, err := need("psql"); err != nil {
		return err
	}
	c := &connected{b: b, dir: filepath.Join(b.dir, "connect"), rows: pick(b, 3_000_000, 30_000)}
	if err := os.MkdirAll(c.dir, 0o755); err != nil {
		return err
	}
	base, err := readFlights(filepath.Join(b.root, "examples", "flights", "data", "flights.jsonl"))
	if err != nil {
		return err
	}
	for _, s := range []shape{canonical, csvRows} {
		if _, err := writeRows(filepath.Join(c.dir, "flights."+s.format()), base, c.rows, s); err != nil {
			return err
		}
	}
	return servers.Run(b.log, func(o servers.Owner) error {
		c.s3, c.db, c.kafka = servers.StartS3(o), servers.StartPostgres(o), servers.StartKafka(o, servers.KafkaOptions{})
		c.s3.Bucket(o, "bench")
		if err := c.objects(ctx); err != nil {
			return fmt.Errorf("S3: %w", err)
		}
		if err := c.tables(ctx); err != nil {
			return fmt.Errorf("PostgreSQL: %w", err)
		}
		if err := c.topics(ctx); err != nil {
			return fmt.Errorf("topics of Kafka: %w", err)
		}
		if err := c.memory(ctx, o); err != nil {
			return fmt.Errorf("memory: %w", err)
		}
		return nil
	})
}

// pipeline runs rows from a source to a sink.
func (c *connected) pipeline(ctx context.Context, source, sink string) (spent, error) {
	file := filepath.Join(c.dir, "moved.dsl")
	text := fmt.Sprintf("@source(%s, name=\"in\", on_error=fail)\n%s\n@sink(%s, name=\"out\", on_error=fail)\n%s", source, secretOf(source), sink, secretOf(sink))
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		return spent{}, err
	}
	env := []string{
		"AWS_ACCESS_KEY_ID=" + c.s3.Key, "AWS_SECRET_ACCESS_KEY=" + c.s3.Secret, "AWS_ENDPOINT_URL=" + c.s3.Endpoint, "AWS_REGION=us-east-1",
		"AWS_EC2_METADATA_DISABLED=true", "PGUSER=" + c.db.User, "PGPASSWORD=" + c.db.Password, "HOME=" + c.dir,
		"RUNINK_SECRET_NATS=" + c.nats,
	}
	return spend(ctx, c.dir, env, filepath.Join(c.b.root, "bin", "runink"), "run", "--local", file)
}

// secretOf names the credentials of systems that look for them nowhere else.
func secretOf(place string) string {
	if strings.HasPrefix(place, `"nats:`) {
		return "@secret(\"nats\", as=\"auth\")\n"
	}
	return ""
}

func nothing() error { return nil }

// turns measures two ways to do the same, in turn. before is called before each round.
func (c *connected) turns(name, peer, note string, before func() error, ours, theirs func() (spent, error)) error {
	var us, them []float64
	for round := range c.b.repeats(15, 1) { // single rounds differ by a third on two processors
		if err := errors.Join(before(), settle(c.dir)); err != nil {
			return err
		}
		o, err := ours()
		if err != nil {
			return err
		}
		t, err := theirs()
		if err != nil {
			return err
		}
		c.b.logf("   %s round %d: runink %.3f s, %s %.3f s", name, round+1, o.wall.Seconds(), peer, t.wall.Seconds())
		us, them = append(us, o.wall.Seconds()), append(them, t.wall.Seconds())
	}
	res := Result{Name: "connect/" + name, Value: median(us), Unit: "s", Note: note}
	c.b.add(res.against(peer, median(them), lower))
	return nil
}

// objects reads files from an object store and from disk.
func (c *connected) objects(ctx context.Context) error {
	for _, format := range []string{"jsonl", "csv", "parquet"} {
		file, object := `"file://flights.`+format+`"`, `"s3://bench/flights.`+format+`"`
		if format == "parquet" {
			if _, err := c.pipeline(ctx, `"file://flights.jsonl"`, file); err != nil {
				return err
			}
		}
		if _, err := c.pipeline(ctx, file, object); err != nil {
			return err
		}
		read := func(source string) func() (spent, error) {
			return func() (spent, error) { return c.pipeline(ctx, source, `"file://out.jsonl"`) }
		}
		note := fmt.Sprintf("%d rows to JSON lines, whole process, versitygw on loopback; against the same file on disk", c.rows)
		if err := c.turns("s3-"+format, "disk", note, nothing, read(object), read(file)); err != nil {
			return err
		}
	}
	return nil
}

// tables writes a CSV file to a table and reads it back, as \copy does.
func (c *connected) tables(ctx context.Context) error {
	ask := func(command string) (spent, error) { return c.psql(ctx, command) }
	for _, table := range []string{"ours", "theirs"} {
		if _, err := ask("CREATE TABLE " + table + ` ("time" float8, delay bigint, distance bigint, origin text)`); err != nil {
			return err
		}
	}
	place := `"postgres://` + c.db.Address + `/postgres", table=ours`
	note := fmt.Sprintf("%d rows of CSV, whole process, PostgreSQL 15 on loopback without fsync", c.rows)
	empty := func() error {
		_, err := ask("TRUNCATE ours, theirs")
		return err
	}
	if err := c.turns("postgres-in", `\copy`, note, empty, func() (spent, error) {
		return c.pipeline(ctx, `"file://flights.csv"`, place)
	}, func() (spent, error) {
		return ask(`\copy theirs from 'flights.csv' with (format csv, header)`)
	}); err != nil {
		return err
	}
	return c.turns("postgres-out", `\copy`, note, nothing, func() (spent, error) {
		return c.pipeline(ctx, place, `"file://out.csv"`)
	}, func() (spent, error) {
		return ask(`\copy ours to 'theirs.csv' with (format csv, header)`)
	})
}

// psql has PostgreSQL do what a command says.
func (c *connected) psql(ctx context.Context, command string) (spent, error) {
	host, port, _ := strings.Cut(c.db.Address, ":")
	env := []string{"PGHOST=" + host, "PGPORT=" + port, "PGUSER=" + c.db.User, "PGPASSWORD=" + c.db.Password, "PGDATABASE=postgres"}
	return spend(ctx, c.dir, env, "psql", "-X", "-q", "-v", "ON_ERROR_STOP=1", "-c", command)
}
