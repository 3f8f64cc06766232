import java.util.*;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Consumer;
import java.util.stream.*;
import redis.clients.jedis.*;
import redis.clients.jedis.exceptions.*;

final class JedisApp extends App {
    private final UnifiedJedis client = connect(ports.get(0));
    private final String sha = client.scriptLoad(SCRIPT);

    JedisApp(String[] args) { super(args); }

    public static void main(String[] args) throws Exception { new JedisApp(args).run(); }

    private UnifiedJedis connect(int port) {
        Set<HostAndPort> nodes = ports.stream().map(each -> new HostAndPort(HOST, each)).collect(Collectors.toSet());
        if (isCluster) return RedisClusterClient.builder().nodes(nodes).build();
        if (isSentinel) return RedisSentinelClient.builder().masterName(GROUP).sentinels(nodes).build();
        return RedisClient.builder().hostAndPort(HOST, port).build();
    }

    long incr(String key) { return client.incr(key); }
    void set(String key, String value) { client.set(key, value); }
    String get(String key) { return client.get(key); }
    List<String> mget(List<String> keys) { return client.mget(keys.toArray(String[]::new)); }
    long publish(String message) { return client.publish(CHANNEL, message); }
    String serverPort() { return portIn(client.info("server")); }

    void mset(Map<String, String> values) {
        client.mset(values.keySet().stream().flatMap(key -> Stream.of(key, values.get(key))).toArray(String[]::new));
    }

    long incrByScript(String key) {
        try {
            return (Long) client.evalsha(sha, 1, key);
        } catch (JedisNoScriptException error) {
            // A new primary of Redis lacks the script too. One server never forgets it.
            if (isRouter) throw error;
            return (Long) client.eval(SCRIPT, 1, key);
        }
    }

    List<?> incrInPipeline(List<String> keys) {
        try (AbstractPipeline pipeline = client.pipelined()) {
            List<Response<Long>> replies = keys.stream().map(pipeline::incr).toList();
            pipeline.sync();
            return IntStream.range(0, keys.size()).mapToObj(i -> {
                try {
                    return replies.get(i).get();
                } catch (JedisRedirectionException error) {
                    // The pipelines of Jedis leave redirects to the application.
                    if (!isCluster) throw error;
                    return incr(keys.get(i));
                }
            }).toList();
        }
    }

    List<?> incrInTransaction(List<String> keys) {
        try (AbstractTransaction transaction = client.multi()) {
            keys.forEach(transaction::incr);
            return transaction.exec();
        }
    }

    void subscribe(int port, Consumer<String> listener) {
        UnifiedJedis subscriber = connect(port);
        background(() -> {
            // Jedis does not subscribe again by itself.
            do {
                try {
                    subscriber.subscribe(new JedisPubSub() {
                        @Override public void onMessage(String channel, String message) { listener.accept(message); }
                    }, CHANNEL);
                } catch (JedisConnectionException error) {
                    LockSupport.parkNanos(PAUSE_NS);
                }
            } while (isSentinel);
        });
    }
}
