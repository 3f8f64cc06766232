import io.lettuce.core.*;
import io.lettuce.core.api.StatefulRedisConnection;
import io.lettuce.core.cluster.RedisClusterClient;
import io.lettuce.core.cluster.api.async.RedisClusterAsyncCommands;
import io.lettuce.core.cluster.api.sync.RedisClusterCommands;
import io.lettuce.core.pubsub.*;
import java.util.*;
import java.util.function.Consumer;

final class LettuceApp extends App {
    private final RedisClient client = RedisClient.create();
    private final RedisClusterCommands<String, String> sync;
    private final RedisClusterAsyncCommands<String, String> async;
    private final String sha;
    private RedisClusterClient clusterClient;
    // The steps share one connection. A transaction needs its own.
    private StatefulRedisConnection<String, String> transactions;

    LettuceApp(String[] args) {
        super(args);
        if (isCluster) {
            clusterClient = RedisClusterClient.create(address(ports.get(0)));
            var connection = clusterClient.connect();
            sync = connection.sync();
            async = connection.async();
        } else {
            var connection = client.connect(address(ports.get(0)));
            sync = connection.sync();
            async = connection.async();
            transactions = client.connect(address(ports.get(0)));
        }
        sha = sync.scriptLoad(SCRIPT);
    }

    public static void main(String[] args) throws Exception { new LettuceApp(args).run(); }

    private RedisURI address(int port) {
        if (!isSentinel) return RedisURI.create(HOST, port);
        RedisURI.Builder builder = RedisURI.builder().withSentinelMasterId(GROUP);
        ports.forEach(each -> builder.withSentinel(HOST, each));
        return builder.build();
    }

    long incr(String key) { return sync.incr(key); }
    void set(String key, String value) { sync.set(key, value); }
    String get(String key) { return sync.get(key); }
    void mset(Map<String, String> values) { sync.mset(values); }
    List<String> mget(List<String> keys) { return sync.mget(keys.toArray(String[]::new)).stream().map(Value::getValue).toList(); }
    long publish(String message) { return sync.publish(CHANNEL, message); }
    String serverPort() { return portIn(sync.info("server")); }

    long incrByScript(String key) {
        try {
            return sync.<Long>evalsha(sha, ScriptOutputType.INTEGER, key);
        } catch (RedisNoScriptException error) {
            // A new primary of Redis lacks the script too. One server never forgets it.
            if (isRouter) throw error;
            return sync.<Long>eval(SCRIPT, ScriptOutputType.INTEGER, key);
        }
    }

    List<?> incrInPipeline(List<String> keys) {
        List<RedisFuture<Long>> replies = keys.stream().map(async::incr).toList();
        return replies.stream().map(reply -> reply.toCompletableFuture().join()).toList();
    }

    List<?> incrInTransaction(List<String> keys) {
        transactions.sync().multi();
        keys.forEach(transactions.sync()::incr);
        return transactions.sync().exec().stream().toList();
    }

    void subscribe(int port, Consumer<String> listener) {
        StatefulRedisPubSubConnection<String, String> subscriber =
                isCluster ? clusterClient.connectPubSub() : client.connectPubSub(address(port));
        subscriber.addListener(new RedisPubSubAdapter<>() {
            @Override public void message(String channel, String message) { listener.accept(message); }
        });
        subscriber.sync().subscribe(CHANNEL);
    }
}
