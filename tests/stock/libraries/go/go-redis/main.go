package main

import (
	"context"
	"fmt"

	"github.com/redis/go-redis/v9"

	"libraries/app"
)

var ctx, script = context.Background(), redis.NewScript(app.Script)

type library struct{ c redis.UniversalClient }

func main() {
	app.Run(func(addresses []string) app.Library {
		switch app.Setup {
		case "cluster":
			return library{redis.NewClusterClient(&redis.ClusterOptions{Addrs: addresses})}
		case "sentinel":
			return library{redis.NewFailoverClient(&redis.FailoverOptions{MasterName: app.Group, SentinelAddrs: addresses})}
		}
		return library{redis.NewClient(&redis.Options{Addr: addresses[0]})}
	})
}

func (l library) Incr(key string) (int64, error) { return l.c.Incr(ctx, key).Result() }

func (l library) IncrByScript(key string) (int64, error) {
	return script.Run(ctx, l.c, []string{key}).Int64()
}

func (l library) IncrInPipeline(keys []string) ([]int64, error) { return incrAll(l.c.Pipeline(), keys) }

func (l library) IncrInTransaction(keys []string) ([]int64, error) {
	return incrAll(l.c.TxPipeline(), keys)
}

func incrAll(pipeline redis.Pipeliner, keys []string) ([]int64, error) {
	var replies []*redis.IntCmd
	for _, key := range keys {
		replies = append(replies, pipeline.Incr(ctx, key))
	}
	if _, err := pipeline.Exec(ctx); err != nil {
		return nil, err
	}
	return app.Each(replies, (*redis.IntCmd).Result)
}

func (l library) SetAndGet(key, value string) (string, error) {
	if err := l.c.Set(ctx, key, value, 0).Err(); err != nil {
		return "", err
	}
	return l.c.Get(ctx, key).Result()
}

func (l library) MSetAndMGet(keys, values []string) ([]string, error) {
	var pairs []string
	for i, key := range keys {
		pairs = append(pairs, key, values[i])
	}
	if err := l.c.MSet(ctx, pairs).Err(); err != nil {
		return nil, err
	}
	got, err := l.c.MGet(ctx, keys...).Result()
	texts, _ := app.Each(got, func(value any) (string, error) { return fmt.Sprint(value), nil })
	return texts, err
}

func (l library) Publish(message string) (int64, error) {
	return l.c.Publish(ctx, app.Channel, message).Result()
}

func (l library) Subscribe(heard chan<- string) {
	for message := range l.c.Subscribe(ctx, app.Channel).Channel() {
		heard <- message.Payload
	}
}

func (l library) Info() (string, error) { return l.c.Info(ctx, "server").Result() }
