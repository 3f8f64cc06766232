// Package app has the steps that each library runs. What a program reads and writes is in ../../../libraries.py.
package app

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"
)

const (
	Group   = "mymaster"
	Channel = "news"
	Script  = "return redis.call('INCR', KEYS[1])"
	// Pause between rounds, which leaves the processors to the servers.
	Pause = 2 * time.Millisecond
)

// Setup is "cluster", "router" or "sentinel".
var Setup = os.Args[1]

var errDoubt = errors.New("in doubt")

// Doubts may happen at a failover under Sentinel, and nowhere else.
var Doubts = []error{errDoubt, io.EOF, net.ErrClosed, syscall.ECONNRESET, syscall.EPIPE}

// Library is a connected client.
type Library interface {
	Incr(key string) (int64, error)
	IncrByScript(key string) (int64, error)
	IncrInPipeline(keys []string) ([]int64, error)
	IncrInTransaction(keys []string) ([]int64, error)
	SetAndGet(key, value string) (string, error)
	MSetAndMGet(keys, values []string) ([]string, error)
	Publish(message string) (int64, error)
	Subscribe(heard chan<- string)
	Info() (string, error)
}

type step func(keys []string, value string) error

// Run connects twice. With routers, the subscriber uses another one than the publisher.
func Run(connect func(addresses []string) Library) {
	var addresses []string
	for _, port := range os.Args[2:] {
		addresses = append(addresses, "127.0.0.1:"+port)
	}
	client, heard := connect(addresses), make(chan string, 1000)
	go connect(append(addresses[1:], addresses[0])).Subscribe(heard)
	for len(heard) == 0 {
		client.Publish("hello")
		time.Sleep(Pause)
	}

	steps := []chan bool{
		start("counter", count(oneByOne(client.Incr))),
		start("script", count(oneByOne(client.IncrByScript))),
		start("pipeline", count(client.IncrInPipeline)),
		start("read", func(keys []string, value string) error {
			for _, key := range keys {
				if got, err := client.SetAndGet(key, value); err != nil || got != value {
					return wrong(err, got, value)
				}
			}
			return nil
		}),
		start("publish", func(_ []string, value string) error {
			if receivers, err := client.Publish(value); err != nil || Setup == "router" && receivers != 1 {
				return wrong(err, receivers, 1)
			}
			return receive(heard, value)
		}),
	}
	if Setup == "router" {
		steps = append(steps, start("multi", count(client.IncrInTransaction)), start("mset", func(keys []string, value string) error {
			values := []string{value + "a", value + "b", value + "c", value + "d"}
			if got, err := client.MSetAndMGet(keys, values); err != nil || !slices.Equal(got, values) {
				return wrong(err, got, values)
			}
			return nil
		}))
	}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		for _, rounds := range steps {
			<-rounds
			<-rounds
		}
		port := 0
		if Setup == "sentinel" {
			info, _ := client.Info()
			_, rest, _ := strings.Cut(info, "tcp_port:")
			fmt.Sscan(rest, &port)
		}
		fmt.Println("worked", port)
	}
}

// start repeats a step. Its four keys lie in three shards. The channel tells of each round, and is closed after a failure.
func start(name string, run step) chan bool {
	keys, rounds := []string{name + ":0", name + ":1", name + ":2", name + ":3"}, make(chan bool)
	go func() {
		defer close(rounds)
		for round := 0; ; round++ {
			switch err := run(keys, fmt.Sprint("value ", round)); {
			case err == nil:
				select {
				case rounds <- true:
				default:
				}
			case Setup == "sentinel" && slices.ContainsFunc(Doubts, func(doubt error) bool { return errors.Is(err, doubt) }):
				fmt.Printf("doubt %s: %q\n", name, err)
			default:
				fmt.Printf("failed %s: %q\n", name, err)
				return
			}
			time.Sleep(Pause)
		}
	}()
	return rounds
}

// count checks a call that increments each key once. Only a call that failed leaves open what the next one returns.
func count(increment func(keys []string) ([]int64, error)) step {
	var confirmed [4]int64
	var calls int64
	return func(keys []string, _ string) error {
		calls++
		values, err := increment(keys)
		if err != nil || len(values) != len(keys) {
			return wrong(err, values, "one value for each key")
		}
		for i, value := range values {
			if added := value - confirmed[i]; added < 1 || added > calls+1 {
				return wrong(nil, value, confirmed[i]+1)
			} else if added > calls {
				err = fmt.Errorf("%w: a write ran twice: %v", errDoubt, values)
			}
		}
		confirmed, calls = [4]int64(values), 0
		return err
	}
}

func oneByOne(increment func(key string) (int64, error)) func([]string) ([]int64, error) {
	return func(keys []string) ([]int64, error) { return Each(keys, increment) }
}

// Each calls a function for each item, until one fails.
func Each[T, R any](items []T, call func(T) (R, error)) (results []R, err error) {
	results = make([]R, len(items))
	for i := 0; i < len(items) && err == nil; i++ {
		results[i], err = call(items[i])
	}
	return results, err
}

func receive(heard chan string, wanted string) error {
	got := "hello"
	for got == "hello" {
		select {
		case got = <-heard:
		case <-time.After(5 * time.Second):
			got = "nothing"
		}
	}
	if got == wanted {
		return nil
	}
	for len(heard) > 0 {
		<-heard
	}
	return fmt.Errorf("%w: received %s instead of %s", errDoubt, got, wanted)
}

func wrong(err error, got, wanted any) error {
	if err != nil {
		return err
	}
	return fmt.Errorf("got %v instead of %v", got, wanted)
}
