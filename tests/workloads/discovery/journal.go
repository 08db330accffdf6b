// The phases of a run, and the records of journal.py.

package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"
)

var (
	who     = os.Getenv("WHO")
	journal = must(os.OpenFile("journal.log", os.O_WRONLY|os.O_APPEND, 0))
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func note(fields ...any) {
	texts := make([]string, len(fields))
	for n, field := range fields {
		texts[n] = strings.Join(strings.Fields(fmt.Sprint(field)), " ")
	}
	must(journal.WriteString(strings.Join(texts, "\t") + "\n"))
}

func now() float64 {
	return float64(time.Now().UnixMicro()) / 1e6
}

type serverKey struct{}

// traceServer tells `call` the server of each attempt.
func traceServer(
	ctx context.Context, method string, request, reply any,
	link *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	var asked peer.Peer
	err := invoke(ctx, method, request, reply, link, append(options, grpc.Peer(&asked))...)
	if server, isTraced := ctx.Value(serverKey{}).(*string); isTraced && asked.Addr != nil {
		*server = asked.Addr.String()
	}
	return err
}

// call records a request, and returns whether it succeeded. etcd's errors state no outcome.
func call(verb, key, value string, request func(context.Context) (any, error)) bool {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	begin, outcome, server := now(), "ok", "none"
	result, err := request(context.WithValue(ctx, serverKey{}, &server))
	if err != nil {
		outcome, result = "unknown", err
	}
	note("Call", who, verb, key, value, begin, now(), outcome, result, server)
	return err == nil
}

func hasBegun(phase string) bool {
	_, err := os.Stat(phase)
	return err == nil
}

func await(phase string) {
	for !hasBegun(phase) {
		time.Sleep(200 * time.Millisecond)
	}
}

// every starts turns until the run stops, and then waits for them. A slow turn delays no other.
func every(period time.Duration, turn func(int)) {
	var turns sync.WaitGroup
	ticks := time.Tick(period)
	for n := 0; !hasBegun("stop"); n++ {
		turns.Add(1)
		go func(n int) { defer turns.Done(); turn(n) }(n)
		<-ticks
	}
	turns.Wait()
}

// atOnce runs a task for all items concurrently, and waits for them.
func atOnce[T any](items []T, task func(T)) {
	var tasks sync.WaitGroup
	for _, item := range items {
		tasks.Add(1)
		go func(item T) { defer tasks.Done(); task(item) }(item)
	}
	tasks.Wait()
}
