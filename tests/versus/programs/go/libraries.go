// The units of work for Go.
package main

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/go-redis/redis_rate/v10"
	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
)

const users = 100

var libraries = map[string]func(client *redis.Client, total int) work{"redsync": lock, "redis_rate": limiter}

func lock(client *redis.Client, _ int) work {
	locks := redsync.New(goredis.NewPool(client))
	unit := func(number int) {
		mutex := locks.NewMutex(fmt.Sprint("order:", number))
		check(mutex.Lock() == nil && must(mutex.Unlock()), "a free lock is taken and released")
	}
	return work{unit, func() {
		check(locks.NewMutex("order:0").TryLock() == nil && locks.NewMutex("order:0").TryLock() != nil, "a lock has one holder")
	}}
}

func limiter(client *redis.Client, total int) work {
	quota, limiter := total/users*9/10, redis_rate.NewLimiter(client)
	// One more request is allowed in an hour, which is after the run.
	limit := redis_rate.Limit{Rate: 1, Period: time.Hour, Burst: quota}
	var allowed atomic.Int64
	unit := func(number int) {
		allowed.Add(int64(must(limiter.Allow(context.Background(), fmt.Sprint("user:", number%users), limit)).Allowed))
	}
	return work{unit, func() { check(int(allowed.Load()) == users*quota, "each user gets the quota") }}
}
