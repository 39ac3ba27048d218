package handover

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/service/health"
)

// notifySystemd tells the service manager, if there is one, that this process is now the main
// process of the service and is ready.
func notifySystemd() error {
	return sendSystemd(os.Getenv("NOTIFY_SOCKET"), fmt.Sprintf("MAINPID=%d\nREADY=1\n", os.Getpid()))
}

func sendSystemd(socket, text string) error {
	if socket == "" {
		return nil
	}
	c, err := net.Dial("unixgram", socket)
	if err != nil {
		return err
	}
	defer c.Close()
	_ = c.SetWriteDeadline(time.Now().Add(time.Second)) // It fails only if the write does.
	_, err = io.WriteString(c, text)
	return err
}

// watchdogPeriod returns how often to feed the watchdog. systemd sets WATCHDOG_USEC and
// WATCHDOG_PID only for ExecStart, so a process that takes over does not know the limit.
func watchdogPeriod() time.Duration {
	if usec, err := strconv.ParseUint(os.Getenv("WATCHDOG_USEC"), 10, 32); err == nil && usec > 0 {
		return min(time.Second, time.Duration(usec)*time.Microsecond/2)
	}
	return time.Second
}

// feedWatchdog feeds systemd's watchdog until ctx is done, except while a restart would help. If
// the watchdog then sends its signal, feedWatchdog returns the reason, and the caller shuts down.
// That gives the backup the last moves, and the players an orderly end. At any other time the
// signal still prints the goroutines and ends the process.
func (p *process) feedWatchdog(ctx context.Context, socket string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(p.retired, func() { // A process that hangs must not feed it forever.
		_ = pace.Rest(ctx, p.Timeout+closeTimeout)
		cancel()
	})()
	aborted := make(chan os.Signal, 1)
	defer signal.Stop(aborted)
	var stopped error
	for tick, warned := time.Tick(watchdogPeriod()), false; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-aborted:
			return fmt.Errorf("stopped by systemd's watchdog, because the database no longer accepts writes: %w", stopped)
		case <-tick:
		}
		if s := p.watched.Load().Stats(); s.Stopped != nil && health.RestartHelps(&s) {
			signal.Notify(aborted, syscall.SIGABRT)
			if stopped != s.Stopped {
				p.Logger.Error("handover: the database no longer accepts writes; systemd will restart this server if its unit sets WatchdogSec and Restart", "error", s.Stopped)
			}
			stopped = s.Stopped
			continue
		}
		signal.Stop(aborted) // The file may have been reopened after a failed handover.
		if err := sendSystemd(socket, "WATCHDOG=1\n"); err != nil && !warned {
			warned = true
			p.Logger.Warn("handover: cannot feed systemd's watchdog; systemd will stop the service if its unit sets WatchdogSec", "error", err)
		}
	}
}

// runWatched is like run, but also feeds systemd's watchdog if the unit asks for that. Feeding it
// unasked would defeat the checks of an application that feeds it itself.
func (p *process) runWatched(ctx context.Context) error {
	socket := os.Getenv("NOTIFY_SOCKET")
	if on, _ := strconv.ParseBool(os.Getenv("SAVEPOINT_WATCHDOG")); !on || socket == "" {
		return p.run(ctx)
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	why := make(chan error, 1)
	p.watched.Store(p.term.db)
	feeding, done := context.WithCancel(p.ended)
	go func() {
		err := p.feedWatchdog(feeding, socket)
		why <- err
		if err != nil {
			stop()
		}
	}()
	err := p.run(ctx)
	done()
	return errors.Join(<-why, err)
}
