package complete

import (
	"context"
	"io"
	"log/slog"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/cliflag"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/settings"
	"github.com/carillon-timers/carillon/shard/recur"
)

const (
	lookupTimeout  = 1500 * time.Millisecond
	maxCompletions = 1000
)

// source returns candidates for the word that the user has begun to type. It need not filter them.
type source func(cmd *cobra.Command, typed string) []string

var (
	timerIDs   = fromCluster(listTimerIDs)
	queueNames = namesOf((*client.Client).Queues, func(q client.Queue) string { return q.Name })
	nodeNames  = namesOf((*client.Client).Members, func(m client.Member) string { return m.ID })
	logLevels  = fixed("debug", "info", "warn", "error")
)

// byArgument maps the placeholder of a command's first argument, as its usage line spells it, to the source.
var byArgument = map[string]source{
	"ID":      timerIDs,
	"QUEUE":   queueNames,
	"NODE":    nodeNames,
	"CONTEXT": contextNames,
	"LEVEL":   logLevels,
	"JOB":     namesOf((*client.Client).Jobs, func(j client.Job) string { return j.Name }),
}

// byFlag maps the name of a flag to the source.
var byFlag = map[string]source{
	"prefix":     timerIDs,
	"queue":      queueNames,
	"node":       nodeNames,
	"context":    contextNames,
	"namespace":  namesOf((*client.Client).Namespaces, func(n client.Namespace) string { return n.Name }),
	"zone":       zoneNames,
	"state":      fixed("pending", "firing", "paused"),
	"outcome":    fixed("fired", "cancelled", "dead", "expired"),
	"sort":       fixed("id", "due"),
	"notify":     queueNames,
	"output":     fixed("table", "json"),
	"if-exists":  fixed("fail", "replace", "keep"),
	"misfire":    fixed("one", "none", "all"),
	"overlap":    fixed("skip", "one", "allow"),
	"role":       fixed("admin", "schedule", "work", "read"),
	"log-level":  logLevels,
	"log-format": fixed("text", "json"),
}

// Install adds completions to a command and all its subcommands.
func Install(cmd *cobra.Command) {
	installForArgument(cmd)
	for name, candidates := range byFlag {
		if cmd.Flags().Lookup(name) != nil || cmd.PersistentFlags().Lookup(name) != nil {
			_ = cmd.RegisterFlagCompletionFunc(name, candidates.complete) // fails only if the flag has one already
		}
	}
	for _, sub := range cmd.Commands() {
		Install(sub)
	}
}

func installForArgument(cmd *cobra.Command) {
	usage := strings.Fields(cmd.Use)
	if len(usage) < 2 {
		return
	}
	candidates := byArgument[strings.Trim(usage[1], "([.])")]
	if candidates == nil {
		return
	}
	repeats := strings.Contains(usage[1], "...")
	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 && !repeats || cliflag.LooksLikePath(typed) {
			return nil, cobra.ShellCompDirectiveDefault
		}
		return candidates.complete(cmd, args, typed)
	}
}

func (s source) complete(cmd *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
	var offered []string
	for _, word := range s(cmd, typed) {
		// Other people chose these names, and some shells expand what they are offered.
		harmless := render.Safe(word) == word && !strings.ContainsAny(word, "$`<>")
		if harmless && strings.HasPrefix(word, typed) {
			offered = append(offered, word)
		}
	}
	return offered, cobra.ShellCompDirectiveNoFileComp
}

func fixed(words ...string) source {
	return func(*cobra.Command, string) []string { return words }
}

func zoneNames(*cobra.Command, string) []string {
	var builtIn *recur.Zones
	return builtIn.Names()
}

func contextNames(cmd *cobra.Command, _ string) []string {
	file, err := settings.ReadFile(cmd)
	if err != nil {
		return nil
	}
	return file.ContextNames()
}

// fromCluster makes a source that queries the cluster to which the command would connect.
func fromCluster(query func(ctx context.Context, c *client.Client, typed string) []string) source {
	return func(cmd *cobra.Command, typed string) []string {
		if cmd.Flag("addr") == nil || settings.Apply(cmd) != nil {
			return nil
		}
		valueOf := func(flag string) string {
			value, _ := cmd.Flags().GetString(flag) // empty if the command lacks the flag
			return value
		}
		connection := conn.Flags{
			Addr:      valueOf("addr"),
			Namespace: valueOf("namespace"),
			TLS:       valueOf("tls"),
			TokenFile: valueOf("token-file"),
			Logger:    slog.New(slog.DiscardHandler),
		}
		ctx, cancel := context.WithTimeout(cmd.Context(), lookupTimeout)
		defer cancel()
		c, err := connection.Dial(ctx, io.Discard)
		if err != nil {
			return nil
		}
		defer c.Close()
		return query(ctx, c, typed)
	}
}

func namesOf[T any](list func(*client.Client, context.Context) ([]T, error), nameOf func(T) string) source {
	return fromCluster(func(ctx context.Context, c *client.Client, _ string) []string {
		items, _ := list(c, ctx)
		var names []string
		for _, item := range items {
			names = append(names, nameOf(item))
		}
		return names
	})
}

func listTimerIDs(ctx context.Context, c *client.Client, typed string) []string {
	var ids []string
	timers := c.List(ctx, client.ListQuery{Prefix: typed, Limit: maxCompletions})
	more, _ := conn.UpTo(maxCompletions, timers, func(t client.TimerStatus) error {
		ids = append(ids, t.ID)
		return nil
	})
	if more {
		// Otherwise the shell would insert a prefix that only the listed IDs have in common.
		ids = append(ids, typed+"…")
	}
	return ids
}
