package main

import (
	"context"
	"time"

	"github.com/valkey-io/valkey-go"

	"libraries/app"
)

var ctx, script = context.Background(), valkey.NewLuaScript(app.Script)

type library struct{ valkey.Client }

func main() {
	// The library gives this error for a connection that it has closed to go to a new primary.
	app.Doubts = append(app.Doubts, valkey.ErrClosing)
	app.Run(func(addresses []string) app.Library {
		// With one address the library finds out by itself whether that is a cluster.
		option := valkey.ClientOption{InitAddress: addresses[:1]}
		if app.Setup == "sentinel" {
			option.InitAddress, option.Sentinel.MasterSet = addresses, app.Group
		}
		client, err := valkey.NewClient(option)
		if err != nil {
			panic(err)
		}
		return library{client}
	})
}

func (l library) incr(key string) valkey.Completed { return l.B().Incr().Key(key).Build() }

func (l library) incrs(keys []string) (commands valkey.Commands) {
	for _, key := range keys {
		commands = append(commands, l.incr(key))
	}
	return commands
}

func (l library) Incr(key string) (int64, error) { return l.Do(ctx, l.incr(key)).AsInt64() }

func (l library) IncrByScript(key string) (int64, error) {
	return script.Exec(ctx, l.Client, []string{key}, nil).AsInt64()
}

func (l library) IncrInPipeline(keys []string) ([]int64, error) {
	return app.Each(l.DoMulti(ctx, l.incrs(keys)...), valkey.ValkeyResult.AsInt64)
}

func (l library) IncrInTransaction(keys []string) ([]int64, error) {
	commands := append(valkey.Commands{l.B().Multi().Build()}, l.incrs(keys)...)
	return l.DoMulti(ctx, append(commands, l.B().Exec().Build())...)[len(commands)].AsIntSlice()
}

func (l library) SetAndGet(key, value string) (string, error) {
	if err := l.Do(ctx, l.B().Set().Key(key).Value(value).Build()).Error(); err != nil {
		return "", err
	}
	return l.Do(ctx, l.B().Get().Key(key).Build()).ToString()
}

func (l library) MSetAndMGet(keys, values []string) ([]string, error) {
	mset := l.B().Mset().KeyValue()
	for i, key := range keys {
		mset = mset.KeyValue(key, values[i])
	}
	if err := l.Do(ctx, mset.Build()).Error(); err != nil {
		return nil, err
	}
	return l.Do(ctx, l.B().Mget().Key(keys...).Build()).AsStrSlice()
}

func (l library) Publish(message string) (int64, error) {
	return l.Do(ctx, l.B().Publish().Channel(app.Channel).Message(message).Build()).AsInt64()
}

func (l library) Subscribe(heard chan<- string) {
	for {
		l.Receive(ctx, l.B().Subscribe().Channel(app.Channel).Build(), func(m valkey.PubSubMessage) { heard <- m.Message })
		time.Sleep(app.Pause)
	}
}

func (l library) Info() (string, error) { return l.Do(ctx, l.B().Info().Build()).ToString() }
