package main

import (
	"context"
	"io"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/runink/runink/internal/apiclient"
)

// command is a running command, with or without a connection: a *cobra.Command or a *clusterCmd.
type command interface {
	Context() context.Context
	CommandPath() string
	Flag(name string) *pflag.Flag
	Flags() *pflag.FlagSet
	InOrStdin() io.Reader
	OutOrStdout() io.Writer
	ErrOrStderr() io.Writer
}

// clusterCmd is a running command with its arguments and its connection to the cluster. It implements
// grpc.ClientConnInterface.
type clusterCmd struct {
	*cobra.Command
	*apiclient.Client
	args []string
}

// runFunc is the type of a command's RunE.
type runFunc = func(c *cobra.Command, args []string) error

// withAPI returns a RunE that connects to the cluster, calls fn and closes the connection.
func withAPI(fn func(c *clusterCmd) error) runFunc {
	return func(c *cobra.Command, args []string) error {
		api, err := dialAPI(c)
		if err != nil {
			return err
		}
		defer api.Close()
		return fn(&clusterCmd{c, api, args})
	}
}

// clientGroup makes c the parent of subcommands that connect to a cluster, and returns c.
func clientGroup(c *cobra.Command, subcommands ...*cobra.Command) *cobra.Command {
	addClientFlags(c)
	c.AddCommand(subcommands...)
	return c
}

// rpc is a unary method of a service client.
type rpc[Req, Reply any] = func(context.Context, Req, ...grpc.CallOption) (Reply, error)

// invoke calls a method whose reply is not needed.
func invoke[Req, Reply any](c command, method rpc[Req, Reply], req Req) error {
	_, err := method(c.Context(), req)
	return err
}

// emitReply calls a method and prints its reply as emit does.
func emitReply[Req any, Reply proto.Message](c command, method rpc[Req, Reply], req Req, table func(io.Writer, Reply)) error {
	reply, err := method(c.Context(), req)
	if err != nil {
		return err
	}
	return emitUsing(c, reply, table)
}

// replyPrinter returns the RunE of a command that only calls one method and prints its reply. The command's flags may
// set fields of req.
func replyPrinter[Client, Req any, Reply proto.Message](
	newClient func(grpc.ClientConnInterface) Client,
	method func(Client, context.Context, Req, ...grpc.CallOption) (Reply, error),
	req Req, table func(io.Writer, Reply),
) runFunc {
	return withAPI(func(c *clusterCmd) error {
		reply, err := method(newClient(c), c.Context(), req)
		if err != nil {
			return err
		}
		return emitUsing(c, reply, table)
	})
}
