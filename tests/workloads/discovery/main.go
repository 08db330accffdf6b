// The clients of the discovery workload, on etcd's own Go library.
//
//	discovery HOSTS
package main

// In Debian's source tree, the first two paths of etcd have no `v3`.
import (
	"context"
	"os"
	"strconv"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/etcdserverpb"
	"go.etcd.io/etcd/client/pkg/transport"
	etcd "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

const (
	root           = "services/"
	stalledClients = 20
)

var (
	endpoints = strings.Split(os.Getenv("ETCDCTL_ENDPOINTS"), ",")
	identity  = transport.TLSInfo{
		TrustedCAFile: os.Getenv("ETCDCTL_CACERT"),
		CertFile:      os.Getenv("ETCDCTL_CERT"),
		KeyFile:       os.Getenv("ETCDCTL_KEY"),
	}
)

func connect(endpoints []string, options ...grpc.DialOption) *etcd.Client {
	options = append(options, grpc.WithChainUnaryInterceptor(traceServer))
	return must(etcd.New(etcd.Config{
		Endpoints: endpoints, TLS: must(identity.ClientConfig()), DialOptions: options,
		// This also bounds the wait for a lease's first renewal.
		DialTimeout: ttl * time.Second,
		// Without pings, renewals would wait at a paused server until their leases expire.
		DialKeepAliveTime: 10 * time.Second, DialKeepAliveTimeout: 3 * time.Second,
	}))
}

// stall starts clients of one server that ask for all changes since a revision, and read none.
// They use the library's gRPC stub, because its watcher would buffer events without a limit.
func stall(revision int64) (clients []*etcd.Client) {
	create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{
		Key: []byte(root), RangeEnd: []byte(etcd.GetPrefixRangeEnd(root)), StartRevision: revision,
	}}
	for len(clients) < stalledClients {
		client := connect(endpoints[:1], grpc.WithInitialWindowSize(1<<16))
		stub := pb.NewWatchClient(client.ActiveConnection())
		call("stall", root, "", func(context.Context) (any, error) {
			stream, err := stub.Watch(client.Ctx(), grpc.WaitForReady(true))
			if err != nil {
				return nil, err
			}
			return "", stream.Send(&pb.WatchRequest{RequestUnion: create})
		})
		clients = append(clients, client)
	}
	return clients
}

func main() {
	hosts := make([]*host, must(strconv.Atoi(os.Args[1])))
	for n := range hosts {
		hosts[n] = newHost(n)
	}
	next := func() int64 {
		return must(hosts[0].Get(context.Background(), root)).Header.Revision + 1
	}
	first := next()
	atOnce(hosts, (*host).registerAll)
	registered := next()
	atOnce(hosts, func(it *host) { it.watchAll(registered) })
	note("Mark", who, "ready")
	await("go")

	stalled, count := stall(first), len(hosts)
	atOnce([]func(){
		func() {
			period := 100 * time.Minute / time.Duration(count*leasesPerHost)
			every(period, func(n int) { hosts[n%count].replace(n%2 == 1) })
		},
		func() {
			period := 10 * time.Second / time.Duration(count)
			every(period, func(n int) { hosts[n%count].configure(n / count) })
		},
		func() {
			await("reconnect")
			// The faults or the servers have ended the first stalled streams by now.
			atOnce(stalled, func(it *etcd.Client) { it.Close() })
			stalled = stall(first)
			time.Sleep(2 * time.Second)
			atOnce(hosts, (*host).reconnect)
			note("Mark", who, "reconnected")
		},
	}, func(task func()) { task() })
	note("Mark", who, "done")
	select {}
}
