//go:build linux

package faulttest

import "github.com/liap-tui/savepoint"

// tools/faults.sh omits this file when it builds against a release that lacks Within.

func init() { tickOptions = append(tickOptions, savepoint.Within(tickDelay)) }
