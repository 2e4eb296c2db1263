package tenantcmd

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/cliflag"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
	"github.com/carillon-timers/carillon/proto/input"
)

// NewNamespaceCommand returns the namespace command.
func NewNamespaceCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "namespace",
		Short: "Manage namespaces (tenants), with their quotas and defaults",
		Long: `Manage namespaces (tenants), with their quotas and defaults. You can use a namespace without
creating it; it then has no quotas and no defaults of its own. See docs/guides/namespaces.md.`,
		Example: `  carillon namespace create shop --max-timers 1M
  carillon namespace list`,
	}
	create := &cobra.Command{
		Use:     "create NAME",
		Short:   "Create a namespace with quotas and defaults",
		Example: "  carillon namespace create shop --max-timers 1M --max-bytes 1GiB --schedule-rate 500 --retention 7d",
	}
	update := &cobra.Command{
		Use:     "update NAME",
		Short:   "Change the settings that you name; 0 removes a setting",
		Example: "  carillon namespace update shop --delivery-rate 100 --max-bytes 0",
	}
	list := &cobra.Command{
		Use:     "list",
		Short:   "List the namespaces with their usage and settings",
		Example: "  carillon namespace list",
		Args:    cliflag.Args(),
	}
	return cliflag.Group(cmd,
		settingsCommand(create, (*client.Client).CreateNamespace),
		settingsCommand(update, (*client.Client).UpdateNamespace),
		conn.ClusterCommand(list, conn.Show((*client.Client).Namespaces, printNamespaces)),
		newNamespaceDeleteCommand(),
	)
}

type settingsCall func(*client.Client, context.Context, string, client.NamespaceSettings) (client.Namespace, error)

// settingsCommand completes a command that stores the settings of a namespace.
func settingsCommand(cmd *cobra.Command, call settingsCall) *cobra.Command {
	var values client.NamespaceSettings
	cmd.Args = cliflag.Args("NAME")
	settingsFlags(cmd.Flags(), &values)
	return conn.ClusterCommand(cmd, func(ctx context.Context, s *conn.Session, args []string) error {
		namespace, err := call(s.Client, ctx, args[0], values)
		if err != nil {
			return err
		}
		return conn.PrintOne(s, namespace, printNamespaces)
	})
}

func settingsFlags(f *pflag.FlagSet, s *client.NamespaceSettings) {
	cliflag.Section(f, "Quotas", func(f *pflag.FlagSet) {
		amountVar(f, &s.MaxTimers, "max-timers",
			"refuse new timers above this `number` of timers, including dead letters")
		amountVar(f, &s.MaxBytes, "max-bytes",
			"refuse new timers above this total `size` of payloads, headers, labels, keys and URLs")
		amountVar(f, &s.ScheduleRate, "schedule-rate", "refuse new timers above this `number` per second")
		amountVar(f, &s.DeliveryRate, "delivery-rate", "delay deliveries above this `number` per second")
	})
	cliflag.Section(f, "Defaults for timers", func(f *pflag.FlagSet) {
		durationVar(f, &s.Lease, "lease", "retry a delivery that is not acked within this `duration`")
		durationVar(f, &s.InitialBackoff, "backoff", "wait this `duration` before the first retry")
		durationVar(f, &s.MaxBackoff, "max-backoff", "never wait longer than this `duration` between retries")
		amountVar(f, &s.MaxAttempts, "max-attempts", "make a timer a dead letter after this `number` of failed attempts")
		cliflag.OptionalVar(f, &s.Notify, notifyTarget, render.Safe, "notify",
			"send notices about timers that fail, die, are missed or recover to this `target`, a queue or a URL")
	})
	cliflag.Section(f, "Retention of finished timers", func(f *pflag.FlagSet) {
		durationVar(f, &s.Retention, "retention", "remember how a timer ended for this `duration`, 10m to 30d")
		amountVar(f, &s.RetentionCount, "retention-count", "remember at most this `number` of timers (default 1M)")
		amountVar(f, &s.RetentionBytes, "retention-bytes", "use at most this `size` to remember them (default 256MiB)")
	})
}

// notifyTarget reads --notify, for which 0 removes the setting like any other.
func notifyTarget(text string) (string, error) {
	if text == "0" {
		return "", nil
	}
	return text, nil
}

func amountVar(f *pflag.FlagSet, to **int64, name, usage string) {
	cliflag.OptionalVar(f, to, input.Amount, render.Thousands, name, usage)
}

func durationVar(f *pflag.FlagSet, to **time.Duration, name, usage string) {
	cliflag.OptionalVar(f, to, input.Span, render.Duration, name, usage)
}

func newNamespaceDeleteCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "delete NAME",
		Short: "Delete a namespace and everything in it",
		Long: `Delete a namespace with its timers and dead letters, and remove it from all tokens.

The cluster deletes it in the background, while other timers keep firing. Until that is finished,
the namespace is listed as "deleting" and accepts no new timers.`,
		Example: "  carillon namespace delete shop --with-timers",
		Args:    cliflag.Args("NAME"),
	}
	withTimers := cmd.Flags().Bool("with-timers", false, "delete the namespace even if it has timers")
	return conn.ClusterCommand(cmd, func(ctx context.Context, s *conn.Session, args []string) error {
		name := args[0]
		all, err := s.Namespaces(ctx)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(all, func(ns client.Namespace) bool { return ns.Name == name })
		if i < 0 {
			return exit.Usagef("there is no namespace %q; see carillon namespace list", name)
		}
		if all[i].Timers > 0 && !*withTimers {
			return exit.Usagef("namespace %s has %s; add --with-timers to delete it permanently anyway",
				name, render.Plural(int(all[i].Timers), "timer"))
		}

		deleting, err := s.DeleteNamespace(ctx, name)
		if err != nil {
			return err
		}
		defer s.Notef("The deletion continues in the background. Tokens that had no other namespace are revoked.")
		return conn.PrintOne(s, deleting, printNamespaces)
	})
}

func printNamespaces(s *conn.Session, namespaces []client.Namespace) error {
	header := []string{"NAME", "TIMERS", "BYTES", "QUOTA BYTES", "SETTINGS"}
	return render.List(s.Out, s.Format, namespaces, header, func(ns client.Namespace) []any {
		summary := strings.Join(cliflag.Describe(settingsFlags, &ns.NamespaceSettings), " ")
		switch {
		case ns.Deleting:
			summary = "(deleting)"
		case !ns.Created:
			summary = "(not created)"
		}
		return []any{ns.Name, render.Thousands(ns.Timers), render.Thousands(ns.Bytes), render.Thousands(ns.QuotaBytes), summary}
	})
}
