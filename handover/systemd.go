package handover

import (
	"fmt"
	"net"
	"os"
	"time"
)

// notifySystemd tells the service manager, if there is one, that this process is now the main
// process of the service and is ready.
func notifySystemd() error {
	socket := os.Getenv("NOTIFY_SOCKET")
	if socket == "" {
		return nil
	}
	c, err := net.Dial("unixgram", socket)
	if err != nil {
		return err
	}
	defer c.Close()
	_ = c.SetWriteDeadline(time.Now().Add(time.Second)) // It fails only if the write does.
	_, err = fmt.Fprintf(c, "MAINPID=%d\nREADY=1\n", os.Getpid())
	return err
}
