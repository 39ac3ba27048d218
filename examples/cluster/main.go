package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"
)

const usage = `usage: cluster server|gateway|play [flags]; -help lists the flags
       cluster shard <game>; prints the name of the game's shard
       cluster <command> <url> -shard <name> [arguments]; "cluster help" lists the commands`

func main() {
	roles := []string{"server", "gateway", "play", "shard"}
	if len(os.Args) > 1 && !slices.Contains(roles, os.Args[1]) && !strings.HasPrefix(os.Args[1], "-") {
		operate()
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second Ctrl-C exits immediately
	if err := run(ctx, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "cluster:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	if len(args) == 0 {
		return errors.New(usage)
	}
	f := flag.NewFlagSet("cluster "+args[0], flag.ExitOnError)
	db := f.String("db", "", "server, gateway: the PostgreSQL `URL`; the default is $DATABASE_URL")
	addr := f.String("addr", "127.0.0.1:7000", "server, gateway: the `address` to listen on; play: the gateway's address")
	lease := f.Duration("lease", 5*time.Second, "server: how long the games of a killed server wait before another server takes over")
	players := f.Int("players", 100, "play: the number of players, each in a separate game")
	think := f.Duration("think", 200*time.Millisecond, "play: how long a player thinks about a move")
	if err := f.Parse(args[1:]); err != nil {
		return err
	}
	*db = cmp.Or(*db, os.Getenv("DATABASE_URL")) // As the flag's default, -help would show its password.
	switch args[0] {
	case "server":
		return serve(ctx, *db, *addr, *lease)
	case "gateway":
		return route(ctx, *db, *addr)
	case "play":
		return play(ctx, *addr, *players, *think)
	case "shard":
		if f.NArg() == 1 {
			fmt.Println(schema(shardOf(f.Arg(0))))
			return nil
		}
	}
	return errors.New(usage)
}
