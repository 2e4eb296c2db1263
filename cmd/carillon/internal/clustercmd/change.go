package clustercmd

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/cliflag"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/clusterview"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
	"github.com/carillon-timers/carillon/node"
)

// commitFunc asks the cluster to commit a change.
type commitFunc func(ctx context.Context, s *conn.Session, args []string) (client.ClusterChange, error)

// changeCommand completes a command that commits a change, waits until it is carried out, and lists the members.
func changeCommand(cmd *cobra.Command, commit commitFunc) *cobra.Command {
	noWait := cmd.Flags().Bool("no-wait", false,
		"return as soon as the change is committed; follow its progress with carillon cluster status")
	return conn.LongClusterCommand(cmd, func(ctx context.Context, s *conn.Session, args []string) error {
		change, err := commit(ctx, s, args)
		if err != nil {
			return err
		}
		warnOfDownNodes(ctx, s)
		if *noWait {
			defer s.Notef("The change is committed. Follow its progress with carillon cluster status.")
			return s.Print(change, []render.Row{{Name: "map version", Value: fmt.Sprint(change.MapVersion)}})
		}
		if err := clusterview.Await(ctx, s, change); err != nil {
			return err
		}
		return showOutcome(ctx, s)
	})
}

// showOutcome lists the members after a change. It ends by saying that the change is done, since the list may end with
// the problems of replicas that have only just been opened.
func showOutcome(ctx context.Context, s *conn.Session) error {
	members, err := s.Members(ctx)
	if err != nil {
		return err
	}
	if err := clusterview.PrintMembers(s, members); err != nil {
		return err
	}
	if slices.ContainsFunc(members, func(m client.Member) bool { return len(m.Troubles) > 0 }) {
		s.Notef("The change is done. New replicas catch up by themselves; carillon cluster status shows whether a problem remains.")
	} else {
		s.Notef("The change is done.")
	}
	return nil
}

// warnOfDownNodes names the members that are down but stay in the cluster, because a change may have to wait for them.
func warnOfDownNodes(ctx context.Context, s *conn.Session) {
	members, _ := s.Members(ctx) // the change is committed, with or without the warning
	for _, m := range members {
		if m.Alive || m.Drained {
			continue
		}
		s.Notef("warning: %[1]s is down, so this change may have to wait for it, or leave replicas out of sync. "+
			"Start it, or run carillon cluster replace %[1]s", render.Safe(m.ID))
	}
}

func leaveFlags(cmd *cobra.Command) *client.LeaveOptions {
	o := new(client.LeaveOptions)
	cmd.Flags().BoolVar(&o.FewerCopies, "fewer-copies", false,
		"continue even if too few nodes remain to hold all replicas, or too few failure domains to survive the loss of one")
	return o
}

func newDrainCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "drain NODE",
		Short: "Move all replicas off a node, and give it no new ones",
		Example: `  carillon cluster drain n2
  carillon cluster drain n2 --undo`,
		Args: cliflag.Args("NODE"),
	}
	leave := leaveFlags(cmd)
	undo := cmd.Flags().Bool("undo", false, "let the node hold replicas again; this also cancels a remove or replace")
	return changeCommand(cmd, func(ctx context.Context, s *conn.Session, args []string) (client.ClusterChange, error) {
		if *undo {
			return s.Undrain(ctx, args[0])
		}
		return s.Drain(ctx, args[0], *leave)
	})
}

func newRemoveCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "remove NODE",
		Short:   "Drain a node and remove it from the cluster; the node may be down",
		Example: "  carillon cluster remove n3",
		Args:    cliflag.Args("NODE"),
	}
	leave := leaveFlags(cmd)
	return changeCommand(cmd, func(ctx context.Context, s *conn.Session, args []string) (client.ClusterChange, error) {
		return s.Remove(ctx, args[0], *leave)
	})
}

func newReplaceCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "replace NODE",
		Short:   "Remove a node as soon as another node can take over its replicas",
		Example: "  carillon cluster replace n3",
		Args:    cliflag.Args("NODE"),
	}
	return changeCommand(cmd, func(ctx context.Context, s *conn.Session, args []string) (client.ClusterChange, error) {
		return s.Replace(ctx, args[0])
	})
}

func newCopiesCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "copies COUNT",
		Short: "Set the number of replicas of each timer: 1, 3 or 5",
		Example: `  carillon cluster copies 5
  carillon cluster copies 1 --fewer-copies`,
		Args: cliflag.Args("COUNT"),
	}
	confirmed := cmd.Flags().Bool("fewer-copies", false,
		"go down to one replica without a question or a warning; a lost disk then means lost timers")
	return changeCommand(cmd, func(ctx context.Context, s *conn.Session, args []string) (client.ClusterChange, error) {
		replicas, err := strconv.Atoi(args[0])
		if err != nil {
			return client.ClusterChange{}, exit.Invalid("copies", args[0], "1, 3 or 5")
		}
		if replicas == 1 && !*confirmed {
			if err := confirmOneReplica(ctx, s, cmd.InOrStdin()); err != nil {
				return client.ClusterChange{}, err
			}
		}
		return s.SetCopies(ctx, replicas)
	})
}

// confirmOneReplica asks a person before the cluster drops all spare replicas. A script gets only the warning.
func confirmOneReplica(ctx context.Context, s *conn.Session, in io.Reader) error {
	status, err := s.Status(ctx)
	if err != nil || status.Copies <= status.Shards {
		return err
	}
	s.Notef("warning: copies 1 deletes all other replicas: a lost disk then loses timers, and a node that is down " +
		"stops its shards")
	keyboard, isFile := in.(*os.File)
	if !isFile || render.TerminalOf(keyboard) == nil || render.TerminalOf(s.Errs) == nil {
		return nil
	}
	fmt.Fprint(s.Errs, "Go down to one replica? [y/N] ")
	if !answersYes(ctx, keyboard) {
		return exit.Usagef("nothing was changed; answer y, or add --fewer-copies, to confirm")
	}
	return nil
}

// answersYes reads one line. A read from a terminal cannot be interrupted, so after Ctrl-C its goroutine is left to the
// end of the process.
func answersYes(ctx context.Context, in io.Reader) bool {
	answer := make(chan string, 1)
	new(sync.WaitGroup).Go(func() {
		line, _ := bufio.NewReader(in).ReadString('\n') // without an answer, it is no
		answer <- strings.ToLower(strings.TrimSpace(line))
	})
	select {
	case word := <-answer:
		return word == "y" || word == "yes"
	case <-ctx.Done():
		return false
	}
}

func newSplitCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "split",
		Short: "Double the number of shards while timers keep firing; this cannot be undone",
		Example: `  carillon cluster split
  carillon cluster split --to 32`,
		Args: cliflag.Args(),
	}
	var shards int
	cliflag.IntVar(cmd.Flags(), &shards, "to", 1, node.MaxShards,
		"the `number` of shards afterwards, which makes the command safe to repeat (default twice the current number)")
	return changeCommand(cmd, func(ctx context.Context, s *conn.Session, _ []string) (client.ClusterChange, error) {
		return s.Split(ctx, shards)
	})
}
