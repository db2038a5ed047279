package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

func newNotifyCmd() *cobra.Command {
	return clientGroup(&cobra.Command{
		Use: "notify", Short: "Manage webhook and email notifications for a herd's runs",
		Long: `The cluster posts a notification to your webhook when an event occurs in one of a herd's runs. It retries
for up to a day, until the receiver responds with a 2xx status. The herd's admins choose the events.`,
		Example: "  runink notify list",
	}, newNotifySetCmd(), newNotifyListCmd(), newNotifyTestCmd(), newNotifyRemoveCmd(), newNotifyMailServerCmd())
}

func newNotifySetCmd() *cobra.Command {
	req := &v1.PutNoticesRequest{}
	var ca string
	var events []string
	c := &cobra.Command{
		Use: "set HERD", Short: "Set the destination and events for a herd's notifications", Args: exactArgs(1, "one HERD"),
		Long: `Replace a herd's notification settings. The receiver must be on the herd's egress allow-list.

With --secret, each notification has a Runink-Signature header that contains the HMAC-SHA256 of the body,
keyed with that herd secret.`,
		Example: "  runink herd egress allow analytics hooks.example.com:443\n  runink notify set analytics --on failed,late=2h,quota --webhook https://hooks.example.com/runink",
		RunE: withAPI(func(c *clusterCmd) error {
			req.Herd = c.args[0]
			for _, kind := range events {
				if after, ok := strings.CutPrefix(kind, "late="); ok {
					d, err := time.ParseDuration(after)
					if err != nil {
						return badInput(c, "invalid duration %q", after).WithField("--on").WithHint("use a value such as --on late=2h")
					}
					kind, req.Late = "late", durationpb.New(d)
				}
				req.On = append(req.On, kind)
			}
			var err error
			if req.Ca, err = readCAFile(c, ca); err != nil {
				return err
			}
			return emitReply(c, v1.NewNoticeServiceClient(c).Put, req, func(w io.Writer, n *v1.Notices) {
				fmt.Fprintf(w, "notifications for herd %s (%s) are sent to %s\nto test delivery: runink notify test %s\n", n.Herd, eventsOf(n), receiverOf(n), n.Herd)
			})
		}),
	}
	f := c.Flags()
	f.StringSliceVar(&events, "on", []string{"failed"}, "events to notify about: failed, late=DURATION (a run is unfinished that long after "+
		"submission), quota (runs are waiting for the herd's quota), behind (a streaming run is lagging), cluster (doctor finds a problem; for operators)")
	f.StringVar(&req.Webhook, "webhook", "", "webhook URL; must be https, unless the receiver is on the control node itself")
	f.StringSliceVar(&req.Mail, "mail", nil, "email addresses to notify instead of a webhook (requires a mail server set by an operator)")
	f.StringVar(&req.Secret, "secret", "", "path of the herd secret that signs notifications")
	f.StringVar(&ca, "ca", "", "PEM file with the CAs for the receiver's certificate (default: public root CAs)")
	return withOutputFlag(c)
}

// eventsOf formats the events that trigger notifications, in the syntax of --on.
func eventsOf(n *v1.Notices) string {
	events := slices.Clone(n.On)
	if i := slices.Index(events, "late"); i >= 0 {
		events[i] += "=" + n.Late.AsDuration().String()
	}
	return strings.Join(events, ",")
}

func receiverOf(n *v1.Notices) string { return cmp.Or(n.Webhook, strings.Join(n.Mail, ",")) }

func newNotifyListCmd() *cobra.Command {
	req := &v1.ListNoticesRequest{}
	c := &cobra.Command{
		Use: "list", Short: "List notification settings and undelivered notifications", Args: cobra.NoArgs,
		Example: "  runink notify list",
		RunE: replyPrinter(v1.NewNoticeServiceClient, v1.NoticeServiceClient.List, req,
			func(w io.Writer, resp *v1.ListNoticesResponse) {
				row(w, "HERD", "ON", "RECEIVER", "WAITING", "LOST", "PROBLEM")
				for _, n := range resp.Notices {
					row(w, n.Herd, eventsOf(n), receiverOf(n), n.Waiting, n.Lost, cmp.Or(n.Problem, n.LostReason))
				}
			}),
	}
	addHerdFilter(c, &req.Herd)
	return withOutputFlag(c)
}

func newNotifyTestCmd() *cobra.Command {
	return withOutputFlag(&cobra.Command{
		Use: "test HERD", Short: "Send a test notification and show the response", Args: exactArgs(1, "one HERD"),
		Example: "  runink notify test analytics",
		RunE: withAPI(func(c *clusterCmd) error {
			resp, err := v1.NewNoticeServiceClient(c).Test(c.Context(), &v1.TestNoticesRequest{Herd: c.args[0]})
			if err != nil {
				return err
			}
			err = emit(c, resp, func(w io.Writer) {
				fmt.Fprintln(w, strings.TrimSpace(fmt.Sprintf("the receiver responded with %d %s", resp.Status, resp.Answer)))
			})
			if err != nil || resp.Taken {
				return err
			}
			return errs.E(errs.Conflict, c.CommandPath(), "the receiver did not accept the notification").
				WithHint("make the receiver respond with a 2xx status; any other status causes a retry")
		}),
	})
}

func newNotifyRemoveCmd() *cobra.Command {
	return &cobra.Command{
		Use: "remove HERD", Short: "Turn off a herd's notifications", Args: exactArgs(1, "one HERD"),
		Long:    "Turn off a herd's notifications. Undelivered notifications are dropped.",
		Example: "  runink notify remove analytics",
		RunE: withAPI(func(c *clusterCmd) error {
			return invoke(c, v1.NewNoticeServiceClient(c).Delete, &v1.DeleteNoticesRequest{Herd: c.args[0]})
		}),
	}
}

func newNotifyMailServerCmd() *cobra.Command {
	s := &v1.MailServer{}
	var password, ca string
	c := &cobra.Command{
		Use: "mail-server [HOST:PORT]", Short: "Show or set the SMTP server for all herds", Args: cobra.MaximumNArgs(1),
		Long: `An operator sets the SMTP server once, and herd admins set the recipients with "runink notify set HERD
--mail". Port 465 uses implicit TLS, and other ports use STARTTLS. The password is stored as a secret in
any herd.`,
		Example: "  runink notify mail-server smtp.example.com:587 --from runink@example.com\n  runink notify mail-server",
		RunE: withAPI(func(c *clusterCmd) error {
			cl := v1.NewNoticeServiceClient(c)
			var out *v1.MailServer
			var err error
			if len(c.args) == 0 {
				out, err = cl.GetMail(c.Context(), &v1.GetMailServerRequest{})
			} else {
				s.Address = c.args[0]
				var hasHerd bool
				if s.Herd, s.Secret, hasHerd = strings.Cut(password, "/"); password != "" && !hasHerd {
					return badInput(c, "%q is not HERD/PATH", password).WithField("--password").
						WithHint("specify the herd and path of the secret that contains the password")
				}
				if s.Ca, err = readCAFile(c, ca); err != nil {
					return err
				}
				out, err = cl.SetMail(c.Context(), &v1.SetMailServerRequest{Server: s})
			}
			if err != nil {
				return err
			}
			return emit(c, out, func(w io.Writer) {
				row(w, "SERVER", "FROM", "USER", "JOB DOMAINS")
				row(w, out.Address, out.From, out.User, strings.Join(out.JobDomains, ","))
			})
		}),
	}
	f := c.Flags()
	f.StringVar(&s.From, "from", "", "sender address")
	f.StringSliceVar(&s.JobDomains, "job-domains", nil, "`DOMAINS` to which batch jobs may send email; the first is appended to bare user names")
	f.StringVar(&s.User, "user", "", "SMTP user name")
	f.StringVar(&password, "password", "", "secret that contains the SMTP password (HERD/PATH)")
	f.StringVar(&ca, "ca", "", "PEM file with the CAs for the server certificate (default: public root CAs)")
	return withOutputFlag(c)
}

// readCAFile reads the file given with --ca. It returns "" if no file was given.
func readCAFile(c command, file string) (string, error) {
	if file == "" {
		return "", nil
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return "", badInput(c, "%w", err).WithField("--ca")
	}
	return string(text), nil
}
