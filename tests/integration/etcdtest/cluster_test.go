package etcdtest

import (
	"errors"
	"net"
	"net/url"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"
)

// cluster is a single-member etcd cluster in this process, with etcd's default limits. It does not
// sync its files.
type cluster struct {
	*embed.Etcd
	dir, addr string
}

func startCluster(quota int64, changes ...func(*embed.Config)) (*cluster, error) {
	dir, err := os.MkdirTemp("", "etcd")
	if err != nil {
		return nil, err
	}
	cfg := memberConfig("single", dir, freeURL(), freeURL())
	cfg.UnsafeNoFsync, cfg.QuotaBackendBytes = true, quota
	cfg.InitialCluster = cfg.Name + "=" + cfg.ListenPeerUrls[0].String()
	for _, change := range changes {
		change(cfg)
	}
	e, err := embed.StartEtcd(cfg)
	if err != nil {
		return nil, err
	}
	select {
	case <-e.Server.ReadyNotify():
		return &cluster{e, dir, cfg.ListenClientUrls[0].Host}, nil
	case <-time.After(time.Minute):
		return nil, errors.New("the cluster is not ready")
	}
}

func memberConfig(name, dir string, client, peer url.URL) *embed.Config {
	cfg := embed.NewConfig()
	cfg.Name, cfg.Dir, cfg.LogLevel = name, dir, "fatal"
	cfg.TickMs, cfg.ElectionMs = 50, 500
	cfg.ListenClientUrls, cfg.AdvertiseClientUrls = []url.URL{client}, []url.URL{client}
	cfg.ListenPeerUrls, cfg.AdvertisePeerUrls = []url.URL{peer}, []url.URL{peer}
	return cfg
}

func freeURL() url.URL {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		panic(err)
	}
	defer l.Close()
	return url.URL{Scheme: "http", Host: l.Addr().String()}
}

// end stops the member and removes its data.
func (c *cluster) end() {
	c.Close()
	os.RemoveAll(c.dir)
}

// connect returns a client that is closed at the end of the test.
func connect(t testing.TB, addrs ...string) *clientv3.Client {
	t.Helper()
	client, err := clientv3.New(clientv3.Config{Endpoints: addrs, Logger: zap.NewNop(), DialKeepAliveTime: 2 * time.Second, DialKeepAliveTimeout: time.Second})
	require.NoError(t, err)
	t.Cleanup(func() { client.Close() })
	return client
}
