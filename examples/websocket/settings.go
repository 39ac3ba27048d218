package main

import (
	"cmp"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
)

// settings holds the variables that README.md lists. savepoint.FromEnv reads the database's.
type settings struct {
	addr, privateAddr string
	privateMayMove    bool // privateAddr is only a default
	goRun             bool // see gorun.go
	inspectPassword   string
	proxies           proxies
	connections       limit // open WebSockets
	tables            limit // new tables per minute
}

const privateNetworks = "127.0.0.0/8,::1/128,10.0.0.0/8,172.16.0.0/12,192.168.0.0/16,fc00::/7"

func readSettings(getenv func(string) string) (settings, error) {
	s := settings{
		addr:            "localhost:8080",
		privateAddr:     "localhost:8081",
		privateMayMove:  getenv("PRIVATE_ADDR") == "",
		goRun:           startedByGoRun(),
		inspectPassword: getenv("INSPECT_PASSWORD"),
		connections:     limit{total: 5000, perClient: 100},
		tables:          limit{total: 600, perClient: 20},
	}
	if addr := getenv("ADDR"); addr != "" {
		s.addr, s.privateAddr = addr, "localhost:0" // Several servers may share this host.
	}
	s.privateAddr = cmp.Or(getenv("PRIVATE_ADDR"), s.privateAddr)
	for name, value := range map[string]*int{
		"MAX_CONNECTIONS":            &s.connections.total,
		"MAX_CONNECTIONS_PER_CLIENT": &s.connections.perClient,
		"MAX_NEW_TABLES":             &s.tables.total,
		"MAX_NEW_TABLES_PER_CLIENT":  &s.tables.perClient,
	} {
		if text := getenv(name); text != "" {
			n, err := strconv.Atoi(text)
			if err != nil || n < 1 {
				return s, fmt.Errorf("%s is %q: use a positive integer", name, text)
			}
			*value = n
		}
	}
	for text := range strings.SplitSeq(cmp.Or(getenv("TRUSTED_PROXIES"), privateNetworks), ",") {
		network, err := netip.ParsePrefix(strings.TrimSpace(text))
		if err != nil {
			return s, fmt.Errorf("TRUSTED_PROXIES contains %q: use networks such as 10.0.0.0/8,::1/128", text)
		}
		s.proxies = append(s.proxies, network)
	}
	return s, nil
}
