// A machine with one client. It registers its instances, and watches services of its zone.

package main

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"

	etcd "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

const (
	ttl            = 30
	hostsPerZone   = 10
	leasesPerHost  = 200 // One for each service of the zone.
	watchesPerHost = 100
	valueBytes     = 1000
)

type instance struct {
	service      int
	key          string
	lease        etcd.LeaseID
	stopRenewing context.CancelFunc
}

type host struct {
	*etcd.Client
	number    int
	zone      string
	serial    atomic.Int64
	instances chan instance // The oldest comes first.
	sockets   sync.Map
	online    sync.RWMutex // Writes share it, so that the host's own reconnect fails none.
}

func newHost(number int) *host {
	h := &host{number: number, instances: make(chan instance, leasesPerHost)}
	h.zone = fmt.Sprintf("%s%d/", root, number/hostsPerZone)
	h.Client = connect(endpoints, grpc.WithContextDialer(h.dial))
	return h
}

func (h *host) dial(ctx context.Context, address string) (net.Conn, error) {
	socket, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err == nil {
		h.sockets.Store(address, socket)
	}
	return socket, err
}

// prefix returns that of the host's nth service. Each host of a zone begins at another one.
func (h *host) prefix(n int) string {
	return fmt.Sprintf("%s%d/", h.zone, (n+h.number*leasesPerHost/hostsPerZone)%leasesPerHost)
}

// put pads the value with spaces, which the journal leaves out.
func (h *host) put(verb, key, value string, options ...etcd.OpOption) bool {
	return call(verb, key, value, func(ctx context.Context) (any, error) {
		reply, err := h.Put(ctx, key, value+strings.Repeat(" ", valueBytes-len(value)), options...)
		if err != nil {
			return nil, err
		}
		return reply.Header.Revision, nil
	})
}

func (h *host) register(verb string, service int) {
	name := fmt.Sprintf("instance-%d-%d", h.number, h.serial.Add(1))
	key := h.prefix(service) + name
	var lease *etcd.LeaseGrantResponse
	if !call("grant", key, "", func(ctx context.Context) (_ any, err error) {
		lease, err = h.Grant(ctx, ttl)
		return "", err
	}) {
		return
	}
	alive, stop := context.WithCancel(context.Background())
	it, renewals := instance{service, key, lease.ID, stop}, must(h.KeepAlive(alive, lease.ID))
	go func() {
		for range renewals {
		}
		if alive.Err() == nil {
			note("Alarm", who, "lease expired", key)
		}
	}()
	// After a failed put, the key may exist or not. Its lease is then renewed until the end.
	if h.put(verb, key, name, etcd.WithLease(lease.ID)) {
		h.instances <- it
	}
}

func (h *host) registerAll() {
	for service := 0; service < leasesPerHost; service++ {
		h.register("load", service)
	}
}

// replace ends the oldest instance, and starts another. One that crashes lets its lease expire.
func (h *host) replace(crashes bool) {
	h.online.RLock()
	defer h.online.RUnlock()
	old := <-h.instances
	old.stopRenewing()
	note("Departure", old.key)
	if !crashes {
		call("revoke", old.key, "", func(ctx context.Context) (any, error) {
			_, err := h.Revoke(ctx, old.lease)
			return "", err
		})
	}
	h.register("put", old.service)
}

// configure changes a key without a lease, which no other host writes, and reads it back.
func (h *host) configure(turn int) {
	h.online.RLock()
	defer h.online.RUnlock()
	key, value := h.prefix(turn%(leasesPerHost/hostsPerZone))+"settings", fmt.Sprint(turn)
	if h.put("put", key, value) {
		call("get", key, value, func(ctx context.Context) (any, error) {
			reply, err := h.Get(ctx, key)
			if err != nil || len(reply.Kvs) == 0 {
				return "", err
			}
			return string(reply.Kvs[0].Value), nil
		})
	}
}

func (h *host) watchAll(revision int64) {
	for service := 0; service < watchesPerHost; service++ {
		name, prefix := fmt.Sprintf("watch-%d-%d", h.number, service), h.prefix(service)
		replies := h.Watch(context.Background(), prefix, etcd.WithPrefix(), etcd.WithRev(revision))
		note("Watch", name, prefix)
		go func() {
			var reason error
			for reply := range replies {
				reason = reply.Err()
				for _, event := range reply.Events {
					note("Event", name, string(event.Kv.Key), event.Kv.ModRevision)
				}
			}
			note("Alarm", name, "watch ended", reason)
		}()
	}
}

// reconnect cuts the connections, and lists the zone. The library resumes watches and renewals.
func (h *host) reconnect() {
	h.online.Lock()
	defer h.online.Unlock()
	h.sockets.Range(func(_, socket any) bool { socket.(net.Conn).Close(); return true })
	// The result is the number of the host's own instances in the list.
	call("list", h.zone, fmt.Sprint(len(h.instances)), func(ctx context.Context) (any, error) {
		reply, err := h.Get(ctx, h.zone, etcd.WithPrefix())
		if err != nil {
			return nil, err
		}
		listed, own := map[string]int{}, 0
		for _, item := range reply.Kvs {
			listed[string(item.Key)]++
		}
		for left := len(h.instances); left > 0; left-- {
			it := <-h.instances
			own += listed[it.key]
			h.instances <- it
		}
		return own, nil
	})
}
