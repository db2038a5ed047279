package mysql

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"time"

	"github.com/go-mysql-org/go-mysql/client"
	gomysql "github.com/go-mysql-org/go-mysql/mysql"
	"github.com/go-mysql-org/go-mysql/replication"
	"github.com/go-sql-driver/mysql"
	"github.com/klauspost/compress/zstd"

	"github.com/runink/runink/sdk/connector"
)

// binlog reads the events of a binary log. The library's syncer only receives them. They are parsed here, because the
// syncer would decode all rows of a compressed transaction at once.
type binlog struct {
	syncer   *replication.BinlogSyncer
	received chan *replication.BinlogEvent
	closing  <-chan struct{}
	cancel   context.CancelFunc
	ended    chan struct{} // closed after err is set
	err      error

	parser    *replication.BinlogParser
	format    *replication.FormatDescriptionEvent // shared with parser
	payload   *zstd.Decoder
	inPayload bool
}

// openLog starts to read the transactions that are not in from. The caller must call close.
func (r *cdcReader) openLog(ctx context.Context, from gomysql.GTIDSet) (*binlog, error) {
	payload, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1))
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	l := &binlog{
		received: make(chan *replication.BinlogEvent, 16), closing: ctx.Done(), cancel: cancel, ended: make(chan struct{}),
		parser: replication.NewBinlogParser(), payload: payload,
	}
	l.parser.SetFlavor(r.server.flavour())
	l.parser.SetTimestampStringLocation(time.UTC)
	l.parser.SetRenderJSONAsMySQLText(true)
	l.parser.SetRowsEventDecodeFunc(func(e *replication.RowsEvent, data []byte) error {
		offset, err := e.DecodeHeader(data)
		if err != nil || !r.watches(r.nameOf(e.Table)) {
			return err
		}
		return e.DecodeData(offset, data)
	})
	l.syncer = replication.NewBinlogSyncer(r.server.replicaConfig(ctx, l))
	stream, err := l.syncer.StartSyncGTID(from)
	if err != nil {
		close(l.ended)
		l.close()
		return nil, asDriverError(err)
	}
	go func() {
		defer close(l.ended)
		_, l.err = stream.GetEvent(ctx) // all events go to HandleEvent, so this returns only the final error
	}()
	return l, nil
}

// replicaConfig describes a replication connection to the same server, which is closed when ctx is cancelled.
func (s *server) replicaConfig(ctx context.Context, handler replication.EventHandler) replication.BinlogSyncerConfig {
	cfg := replication.BinlogSyncerConfig{
		ServerID: 1<<31 | rand.Uint32(), // the server disconnects an earlier replica with the same ID
		Flavor:   s.flavour(), Host: s.config.Addr, User: s.config.User, Password: s.config.Passwd, Localhost: "runink",
		RawModeEnabled: true, VerifyChecksum: true, DisableRetrySync: true, HeartbeatPeriod: connector.AtEndEvery / 2,
		SynchronousEventHandler: handler, EventCacheCount: 1, Logger: slog.New(slog.DiscardHandler),
	}
	if s.variables["Ssl_cipher"] != "" || !s.config.AllowFallbackToPlaintext { // A proxy may end TLS before the server.
		cfg.TLSConfig = s.config.TLS
	}
	cfg.Dialer = func(dialCtx context.Context, _, address string) (net.Conn, error) {
		// While it closes, the syncer connects again to kill its session by number. After a failover, that number
		// belongs to another client.
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		c, err := s.config.DialFunc(dialCtx, "tcp", address)
		if err == nil {
			context.AfterFunc(ctx, func() { c.Close() })
		}
		return c, err
	}
	cfg.Option = func(c *client.Conn) error {
		same, err := c.Execute("SELECT 1 FROM DUAL WHERE @@global.server_id = " + s.variables["server_id"])
		if err != nil {
			return err
		}
		if same.RowNumber() == 0 {
			return &connector.Error{Err: errors.New("two connections reached different servers"), Hint: "use an address that leads to one server at a time"}
		}
		_, err = c.Execute("SET net_write_timeout = " + writeTimeout)
		return err
	}
	return cfg
}

// asDriverError converts a server's error to the type that the SQL driver uses, so that it gets the same hints.
func asDriverError(err error) error {
	e, ok := errors.AsType[*gomysql.MyError](err)
	if !ok {
		return fmt.Errorf("read the binary log: %w", err)
	}
	converted := &mysql.MySQLError{Number: e.Code, Message: e.Message}
	if e.Code == erAccessDenied { // the same password has just been accepted
		converted.Number = erPrivilegeDenied
	}
	copy(converted.SQLState[:], e.State)
	return converted
}

// HandleEvent implements replication.EventHandler.
func (l *binlog) HandleEvent(e *replication.BinlogEvent) error {
	select {
	case l.received <- e:
		return nil
	case <-l.closing:
		return context.Canceled
	}
}

func (l *binlog) close() {
	l.cancel()
	l.syncer.Close()
	<-l.ended
	l.payload.Close()
}

// drained reports whether next would have to wait for the server.
func (l *binlog) drained() bool { return len(l.received) == 0 }

// next returns the next event. An idle server sends heartbeat events.
func (l *binlog) next() (*replication.BinlogEvent, error) {
	for {
		if l.inPayload {
			if e, err := l.nextInPayload(); l.inPayload {
				return e, err
			}
		}
		select {
		case <-l.ended:
			return nil, asDriverError(l.err)
		case e := <-l.received:
			body, ok := e.Event.(*replication.GenericEvent)
			if !ok || e.Header.EventType != replication.TRANSACTION_PAYLOAD_EVENT {
				return l.parse(e.RawData)
			}
			if err := l.openPayload(body.Data); err != nil {
				return nil, err
			}
		}
	}
}

func (l *binlog) parse(raw []byte) (*replication.BinlogEvent, error) {
	e, err := l.parser.Parse(raw)
	if failure, ok := errors.AsType[*replication.EventError](err); ok { // its text would quote the rows
		return nil, errRereadNeeded("cannot decode a %s of the binary log: %s", failure.Header.EventType, failure.Err)
	}
	if err != nil {
		return nil, err
	}
	if format, ok := e.Event.(*replication.FormatDescriptionEvent); ok {
		l.format = format
	}
	return e, nil
}

// openPayload starts to decompress a transaction. The zstd stream follows a list of fields, each of which has a type,
// a length and a value.
func (l *binlog) openPayload(data []byte) error {
	for len(data) > 2 && data[0] != replication.OTW_PAYLOAD_HEADER_END_MARK {
		data = data[min(2+int(data[1]), len(data)):]
	}
	if len(data) <= 2 {
		return errRereadNeeded("a compressed transaction in the binary log has an invalid header")
	}
	l.inPayload = true
	return l.payload.Reset(bytes.NewReader(data[1:]))
}

// nextInPayload returns the next event of a compressed transaction, or clears inPayload.
func (l *binlog) nextInPayload() (*replication.BinlogEvent, error) {
	const sizeOffset = 9
	var raw bytes.Buffer
	n, err := io.CopyN(&raw, l.payload, replication.EventHeaderSize)
	if n == 0 && errors.Is(err, io.EOF) {
		l.inPayload = false
		return nil, err
	}
	if err == nil {
		_, err = io.CopyN(&raw, l.payload, int64(binary.LittleEndian.Uint32(raw.Bytes()[sizeOffset:]))-n)
	}
	if err != nil {
		return nil, errRereadNeeded("cannot decompress a transaction in the binary log: %w", err)
	}
	// These events have no checksums of their own.
	algorithm := l.format.ChecksumAlgorithm
	l.format.ChecksumAlgorithm = replication.BINLOG_CHECKSUM_ALG_OFF
	defer func() { l.format.ChecksumAlgorithm = algorithm }()
	return l.parse(raw.Bytes())
}
