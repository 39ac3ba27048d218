package browsertest

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
)

// hostName resolves to 127.0.0.1 in the browser, but is not a secure context as localhost is.
const hostName = "games.test"

var pictures = flag.String("pictures", "", "write a picture of each view to this `directory`")

var patience = flag.Duration("patience", 2*time.Minute, "how long a test waits for one thing before it fails")

var (
	chromium context.Context // nil if it is not installed
	axe      string          // the axe-core script; empty if it is not installed
	programs string          // the directory of the binaries that the tests build
)

func TestMain(m *testing.M) {
	flag.Parse()
	if err := run(m); err != nil {
		log.Fatal(err)
	}
}

func run(m *testing.M) (err error) {
	if programs, err = os.MkdirTemp("", "browsertest"); err != nil {
		return err
	}
	defer os.RemoveAll(programs)
	if script, err := os.ReadFile(os.Getenv("AXE")); err == nil {
		axe = string(script)
	}
	if path, err := exec.LookPath(cmp.Or(os.Getenv("CHROMIUM"), "chromium")); err == nil {
		ctx, stop := chromedp.NewExecAllocator(context.Background(), options(path)...)
		defer stop()
		chromium, stop = chromedp.NewContext(ctx)
		defer stop()
		if err := chromedp.Do(chromium); err != nil {
			return fmt.Errorf("starting %s: %w", path, err)
		}
	}
	m.Run()
	return nil
}

// options returns the options for a browser that can reach only this host.
func options(path string) []chromedp.ExecAllocatorOption {
	return append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(path),
		chromedp.WSURLReadTimeout(*patience),
		chromedp.DisableGPU,
		chromedp.Flag("no-sandbox", os.Geteuid() == 0), // Chromium does not start as root otherwise.
		chromedp.Flag("disable-quic", true),
		chromedp.Flag("disable-component-update", true),
		chromedp.Flag("no-proxy-server", true),
		chromedp.Flag("host-resolver-rules", "MAP "+hostName+" 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE localhost, EXCLUDE 127.0.0.1"),
		// Each window would start processes for an address bar that nobody sees.
		chromedp.Flag("disable-features", "Translate,InitialWebUI,PreloadTopChromeWebUI,WebUIOmniboxPopup,WebUIOmniboxAimPopup,WebUIOmniboxFullPopup,WebUIReloadButton"),
		chromedp.Flag("font-render-hinting", "none"),
		chromedp.Flag("disable-lcd-text", true),
		chromedp.Flag("lang", "en-US"),
		chromedp.Env("TZ=UTC"),
	)
}
