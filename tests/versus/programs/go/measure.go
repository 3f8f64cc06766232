// The protocol of applications.py, for Go. A client is a goroutine.
package main

import (
	"bufio"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

type work struct {
	unit   func(number int)
	verify func()
}

func main() {
	clients, total := argument(3), argument(4)
	library := libraries[os.Args[1]](redis.NewClient(&redis.Options{Addr: "127.0.0.1:" + os.Args[2]}), total)
	latencies := make([]string, total)
	run := func(first, end int) {
		var group sync.WaitGroup
		for client := range clients {
			group.Go(func() {
				for number := first + client; number < end; number += clients {
					begun := time.Now()
					library.unit(number)
					latencies[number] = strconv.FormatInt(time.Since(begun).Microseconds(), 10)
				}
			})
		}
		group.Wait()
	}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		var first, end int
		must(fmt.Sscan(input.Text(), &first, &end))
		run(first, end)
		fmt.Println(strings.Join(latencies[first:end], " "))
	}
	library.verify()
}

func argument(at int) int { return must(strconv.Atoi(os.Args[at])) }

func must[T any](value T, err error) T {
	check(err == nil, err)
	return value
}

func check(isTrue bool, what any) {
	if !isTrue {
		panic(what)
	}
}
