// Command kfake is a single-broker Kafka server. It stores its data in a directory and runs until it is signalled.
package main

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/twmb/franz-go/pkg/kfake"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "kfake:", err)
		os.Exit(1)
	}
}

func run() error {
	port := flag.Int("port", 0, "port to listen on at 127.0.0.1")
	dir := flag.String("dir", "", "data directory")
	user := flag.String("user", "", "MECHANISM:NAME:PASSWORD of the only user; if empty, authentication is disabled")
	certificate := flag.String("certificate", "", "PEM certificate file; if empty, TLS is disabled")
	key := flag.String("key", "", "PEM file with the certificate's key")
	mutual := flag.Bool("mutual", false, "require clients to present the same certificate")
	second := flag.Int("second-port", 0, "second port at 127.0.0.1, for clients that reach the server as -second-name")
	name := flag.String("second-name", "", "host name to advertise on -second-port")
	failKey := flag.Int("fail-request", 0, "key of a request that fails once; see failOnce")
	failCode := flag.Int("fail-code", 0, "error code for -fail-request")
	flag.Parse()

	options := []kfake.Opt{kfake.Ports(*port), kfake.NumBrokers(1), kfake.DataDir(*dir)}
	if *user != "" {
		parts := strings.SplitN(*user, ":", 3)
		if len(parts) != 3 {
			return errors.New("-user must be MECHANISM:NAME:PASSWORD")
		}
		options = append(options, kfake.EnableSASL(), kfake.Superuser(parts[0], parts[1], parts[2]))
	}
	if *certificate != "" {
		pair, err := tls.LoadX509KeyPair(*certificate, *key)
		if err != nil {
			return err
		}
		secure := &tls.Config{Certificates: []tls.Certificate{pair}}
		if *mutual {
			secure.ClientAuth, secure.ClientCAs = tls.RequireAndVerifyClientCert, x509.NewCertPool()
			secure.ClientCAs.AddCert(pair.Leaf)
		}
		options = append(options, kfake.TLS(secure))
	}
	c, err := kfake.NewCluster(options...)
	if err != nil {
		return err
	}
	defer c.Close()
	if *failCode != 0 {
		failOnce(c, int16(*failKey), int16(*failCode))
	}
	if *second != 0 {
		l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", *second))
		if err != nil {
			return err
		}
		defer l.Close()
		s := &listener{server: fmt.Sprintf("127.0.0.1:%d", *port), name: *name, port: int32(*second)}
		go s.serve(l)
	}
	end := make(chan os.Signal, 1)
	signal.Notify(end, os.Interrupt, syscall.SIGTERM)
	<-end
	return nil
}
