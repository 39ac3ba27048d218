// Package browsertest tests the page of package inspect, and the table of examples/liaptui, in Chromium. It has only tests, and is a module of its own so that
// programs which use savepoint do not depend on chromedp. `make browser` runs them.
//
// The browser is the program that CHROMIUM names, or chromium on the PATH. AXE names the file axe.min.js of axe-core. What is missing is reported as a skipped test.
// The tests of live updates behind a proxy start their own nginx, from the PATH or /usr/sbin.
// With -pictures dir the tests write a picture of each view: light, dark, and on a phone.
package browsertest
