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
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
)

func newNotifyCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "notify", Short: "Have people told what happened to a herd's runs",
		Long: `The cluster posts a notice to a URL of yours when something happened to a run of a herd. It tries for
a day until the receiver has answered with a status of 2xx. Admins of the herd decide about what.`,
		Example: "  runink notify list",
	}
	addClientFlags(c)
	c.AddCommand(newNotifySetCmd(), newNotifyListCmd(), newNotifyTestCmd(), newNotifyRemoveCmd(), newNotifyMailServerCmd())
	return c
}

func newNotifySetCmd() *cobra.Command {
	req := &v1.PutNoticesRequest{}
	var ca string
	var on []string
	c := &cobra.Command{
		Use: "set HERD", Short: "Say where the notices of a herd go, and about what", Args: exactArgs(1, "one HERD"),
		Long: `Set replaces what was set before. The herd's allow-list must have the receiver.

With --secret each notice has the header Runink-Signature: the HMAC-SHA256 of its body under that secret
of the herd.`,
		Example: "  runink herd egress allow analytics hooks.example.com:443\n  runink notify set analytics --on failed,late=2h,quota --webhook https://hooks.example.com/runink",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) error {
			req.Herd = args[0]
			for _, kind := range on {
				if after, ok := strings.CutPrefix(kind, "late="); ok {
					d, err := time.ParseDuration(after)
					if err != nil {
						return errs.E(errs.Invalid, c.CommandPath(), "%q is no duration", after).WithField("--on").WithHint("--on late=2h")
					}
					kind, req.Late = "late", durationpb.New(d)
				}
				req.On = append(req.On, kind)
			}
			var err error
			if req.Ca, err = readAuthorities(c, ca); err != nil {
				return err
			}
			n, err := v1.NewNoticeServiceClient(api).Put(c.Context(), req)
			if err != nil {
				return err
			}
			return emit(c, n, func(w io.Writer) {
				fmt.Fprintf(w, "notices of herd %s (%s) go to %s\nsee whether they arrive: runink notify test %s\n", n.Herd, toldOf(n), receiverOf(n), n.Herd)
			})
		}),
	}
	f := c.Flags()
	f.StringSliceVar(&on, "on", []string{"failed"}, "what to tell of: failed, late=DURATION (a run is not over so long after its submission), quota (runs wait for the herd's quota), behind (a run that never ends falls behind)")
	f.StringVar(&req.Webhook, "webhook", "", "URL that notices are posted to; https, or http on the control node itself")
	f.StringSliceVar(&req.Mail, "mail", nil, "addresses that get mail instead, where an operator has named a mail server")
	f.StringVar(&req.Secret, "secret", "", "path of the herd's secret that signs notices")
	f.StringVar(&ca, "ca", "", "PEM file with the authorities of the receiver's certificate (default: those that browsers trust)")
	addOutputFlag(c)
	return c
}

// toldOf is what notices are about, as --on takes it.
func toldOf(n *v1.Notices) string {
	on := slices.Clone(n.On)
	if i := slices.Index(on, "late"); i >= 0 {
		on[i] += "=" + n.Late.AsDuration().String()
	}
	return strings.Join(on, ",")
}

func receiverOf(n *v1.Notices) string { return cmp.Or(n.Webhook, strings.Join(n.Mail, ",")) }

func newNotifyListCmd() *cobra.Command {
	req := &v1.ListNoticesRequest{}
	c := &cobra.Command{
		Use: "list", Short: "List where notices go, and those that have not arrived", Args: cobra.NoArgs,
		Example: "  runink notify list",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, _ []string) error {
			resp, err := v1.NewNoticeServiceClient(api).List(c.Context(), req)
			if err != nil {
				return err
			}
			return emit(c, resp, func(w io.Writer) {
				row(w, "HERD", "ON", "RECEIVER", "WAITING", "LOST", "PROBLEM")
				for _, n := range resp.Notices {
					row(w, n.Herd, toldOf(n), receiverOf(n), n.Waiting, n.Lost, cmp.Or(n.Problem, n.LostReason))
				}
			})
		}),
	}
	c.Flags().StringVar(&req.Herd, "herd", "", "of this herd only")
	addOutputFlag(c)
	return c
}

func newNotifyTestCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "test HERD", Short: "Send a notice now, and show what the receiver answers", Args: exactArgs(1, "one HERD"),
		Example: "  runink notify test analytics",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) error {
			resp, err := v1.NewNoticeServiceClient(api).Test(c.Context(), &v1.TestNoticesRequest{Herd: args[0]})
			if err != nil {
				return err
			}
			err = emit(c, resp, func(w io.Writer) {
				fmt.Fprintln(w, strings.TrimSpace(fmt.Sprintf("the receiver answered %d %s", resp.Status, resp.Answer)))
			})
			if err != nil || resp.Taken {
				return err
			}
			return errs.E(errs.Conflict, c.CommandPath(), "the receiver did not take the notice").
				WithHint("it must answer with a status of 2xx; others mean that the notice is sent again")
		}),
	}
	addOutputFlag(c)
	return c
}

func newNotifyRemoveCmd() *cobra.Command {
	return &cobra.Command{
		Use: "remove HERD", Short: "Send no notices of a herd any more", Args: exactArgs(1, "one HERD"),
		Long:    "Remove ends the notices of a herd. Those that have not arrived are dropped.",
		Example: "  runink notify remove analytics",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) error {
			_, err := v1.NewNoticeServiceClient(api).Delete(c.Context(), &v1.DeleteNoticesRequest{Herd: args[0]})
			return err
		}),
	}
}

func newNotifyMailServerCmd() *cobra.Command {
	s := &v1.MailServer{}
	var password, ca string
	c := &cobra.Command{
		Use: "mail-server [HOST:PORT]", Short: "Show or name the server that takes the mail of all herds", Args: cobra.MaximumNArgs(1),
		Long: `Operators name the SMTP server once, and admins of herds the addresses that get mail (runink notify
set HERD --mail). Port 465 begins with TLS, and others with STARTTLS. The password is a secret of any herd.`,
		Example: "  runink notify mail-server smtp.example.com:587 --from runink@example.com\n  runink notify mail-server",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) error {
			cl := v1.NewNoticeServiceClient(api)
			var out *v1.MailServer
			var err error
			if len(args) == 0 {
				out, err = cl.GetMail(c.Context(), &v1.GetMailServerRequest{})
			} else {
				s.Address = args[0]
				var named bool
				if s.Herd, s.Secret, named = strings.Cut(password, "/"); password != "" && !named {
					return errs.E(errs.Invalid, c.CommandPath(), "%q is not HERD/PATH", password).WithField("--password").
						WithHint("name the herd and the path of the secret with the password")
				}
				if s.Ca, err = readAuthorities(c, ca); err != nil {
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
	f.StringVar(&s.From, "from", "", "sender of the mail")
	f.StringSliceVar(&s.JobDomains, "job-domains", nil, "`DOMAINS` to which batch jobs may send mail; the first completes the names of users")
	f.StringVar(&s.User, "user", "", "user to log in as")
	f.StringVar(&password, "password", "", "HERD/PATH of the secret with the password")
	f.StringVar(&ca, "ca", "", "PEM file with the authorities of the server's certificate (default: those that browsers trust)")
	addOutputFlag(c)
	return c
}

// readAuthorities reads the file of --ca; "" if there is none.
func readAuthorities(c *cobra.Command, file string) (string, error) {
	if file == "" {
		return "", nil
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return "", errs.E(errs.Invalid, c.CommandPath(), "%w", err).WithField("--ca")
	}
	return string(text), nil
}
