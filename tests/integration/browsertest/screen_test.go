package browsertest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

type screen struct {
	suffix        string // for the names of its screenshots
	width, height int64
	scheme        string
}

var (
	desktop = screen{"", 1280, 800, "light"}
	dark    = screen{"-dark", 1280, 800, "dark"}
	phone   = screen{"-phone", 390, 760, "dark"}
)

func (b *tab) use(s screen) {
	b.t.Helper()
	b.screen = s
	b.do(chromedp.EmulateViewport(s.width, s.height), command(emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
		Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: s.scheme}, {Name: "prefers-reduced-motion", Value: "reduce"}},
	}))
	b.until(script(`innerWidth === %s`, s.width))
}

// review checks the tab in light mode on a desktop and in dark mode on a phone. The page must fit
// the width, and axe must find no violations.
func (b *tab) review(name string) {
	b.t.Helper()
	before, screens := b.screen, []screen{desktop, phone}
	if *pictures != "" {
		screens = []screen{desktop, dark, phone}
	}
	for _, s := range screens {
		b.use(s)
		value[bool](b, `probe.settled()`)
		b.picture(name + s.suffix)
		b.until(`document.documentElement.scrollWidth <= innerWidth`)
		found := b.violations()
		for end := time.Now().Add(*patience / 4); found != "" && time.Now().Before(end); { // a live page may have changed while axe read it
			found = b.violations()
		}
		if found != "" {
			b.t.Errorf("axe finds in %s:\n%s", name+s.suffix, found)
		}
	}
	b.use(before)
	value[bool](b, `probe.settled()`)
}

func (b *tab) violations() string {
	b.t.Helper()
	if axe == "" {
		return ""
	}
	if value[bool](b, `!window.axe`) {
		b.do(chromedp.Evaluate[chromedp.Void](axe))
	}
	return strings.Join(value[[]string](b, `probe.violations()`), "\n")
}

func (b *tab) picture(name string) {
	b.t.Helper()
	if *pictures == "" {
		return
	}
	png, err := chromedp.Run(b.ctx, chromedp.CaptureScreenshot())
	require.NoError(b.t, err)
	require.NoError(b.t, os.MkdirAll(*pictures, 0o777))
	require.NoError(b.t, os.WriteFile(filepath.Join(*pictures, name+".png"), png, 0o666))
}

// TestAxe checks that a review can detect a violation, or reports that the reviews run without axe.
func TestAxe(t *testing.T) {
	b := newTab(t)
	if axe == "" {
		t.Skip("the checks of accessibility: AXE names no file of axe-core: SKIPPED")
	}
	b.open(`data:text/html,<button></button><p style="color:silver">faint words`)
	found := b.violations()
	assert.Contains(t, found, "button-name")
	assert.Contains(t, found, "color-contrast")
}
