import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import org.redisson.Redisson;
import org.redisson.api.*;
import org.redisson.api.redisnode.*;
import org.redisson.client.*;
import org.redisson.client.codec.StringCodec;
import org.redisson.config.*;

final class RedissonApp extends App {
    private final RedissonClient client = connect(ports.get(0));
    private final AtomicInteger holders = new AtomicInteger();

    RedissonApp(String[] args) { super(args); }

    public static void main(String[] args) throws Exception {
        RedissonApp app = new RedissonApp(args);
        app.start("map", keys -> app.count(keys, () -> keys.stream().map(app::incrInMap).toList()));
        app.start("queue", app::passThroughQueues);
        for (String rival : List.of("lock A", "lock B")) app.start(rival, keys -> app.hold(app.client.getLock("lock")));
        app.run();
    }

    private RedissonClient connect(int port) {
        Config config = new Config().setCodec(StringCodec.INSTANCE);
        String[] nodes = ports.stream().map(each -> "redis://" + HOST + ":" + each).toArray(String[]::new);
        // By default Redisson reads from replicas, which may lack the last write. And it looks for new primaries every 5 s,
        // which may outlast its retries.
        if (isCluster) config.useClusterServers().addNodeAddress(nodes).setScanInterval(1000).setReadMode(ReadMode.MASTER);
        if (isSentinel) config.useSentinelServers().setMasterName(GROUP).addSentinelAddress(nodes).setReadMode(ReadMode.MASTER);
        if (isRouter) config.useSingleServer().setAddress("redis://" + HOST + ":" + port);
        return Redisson.create(config);
    }

    long incr(String key) { return client.getAtomicLong(key).incrementAndGet(); }
    long incrInMap(String key) { return client.<String, Long>getMap(key).addAndGet("field", 1L); }
    void set(String key, String value) { client.getBucket(key).set(value); }
    String get(String key) { return client.<String>getBucket(key).get(); }
    List<?> incrInPipeline(List<String> keys) { return incrInBatch(keys, BatchOptions.ExecutionMode.IN_MEMORY); }
    List<?> incrInTransaction(List<String> keys) { return incrInBatch(keys, BatchOptions.ExecutionMode.IN_MEMORY_ATOMIC); }
    void mset(Map<String, String> values) { client.getBuckets().set(values); }
    long publish(String message) { return client.getTopic(CHANNEL).publish(message); }

    List<String> mget(List<String> keys) {
        return keys.stream().map(client.getBuckets().<String>get(keys.toArray(String[]::new))::get).toList();
    }

    long incrByScript(String key) {
        return client.getScript().<Long>eval(key, RScript.Mode.READ_WRITE, SCRIPT, RScript.ReturnType.LONG, List.of(key));
    }

    void subscribe(int port, Consumer<String> listener) {
        connect(port).getTopic(CHANNEL).addListener(String.class, (channel, message) -> listener.accept(message));
    }

    String serverPort() {
        RedisNode primary = client.getRedisNodes(RedisNodes.SENTINEL_MASTER_SLAVE).getMaster();
        return primary.info(RedisNode.InfoSection.SERVER).get("tcp_port");
    }

    private List<?> incrInBatch(List<String> keys, BatchOptions.ExecutionMode mode) {
        RBatch batch = client.createBatch(BatchOptions.defaults().executionMode(mode));
        keys.forEach(key -> batch.getAtomicLong(key).incrementAndGetAsync());
        return batch.execute().getResponses();
    }

    /** A consumer waits at each queue. None is cancelled: Redisson may put its blocked connection back into the pool. */
    private void passThroughQueues(List<String> keys) throws Exception {
        var queues = keys.stream().map(key -> client.<String>getBlockingQueue(key)).toList();
        var takers = queues.stream().map(queue -> queue.pollAsync(2 * MESSAGE_S, TimeUnit.SECONDS)).toList();
        for (int i = 0; i < keys.size(); i++) {
            String item = fresh();
            queues.get(i).put(item);
            String taken = takers.get(i).get();
            if (item.equals(taken)) continue;
            queues.get(i).clear();
            throw new Doubt("took " + taken + " instead of " + item);
        }
    }

    private void hold(RLock lock) throws Exception {
        // Who misses the message that the lock is free would sleep until its lease ends.
        if (!lock.tryLock(2 * MESSAGE_S, TimeUnit.SECONDS)) throw new Doubt("the lock was not got in time");
        int holds;
        try {
            expect(1, holders.incrementAndGet());
            holds = lock.getHoldCount();
        } finally {
            holders.decrementAndGet();
        }
        for (int i = 0; i < holds; i++) lock.unlock();
        if (holds == 0) throw new AssertionError("the lock was lost");
        if (holds > 1) throw new Doubt("the lock was held " + holds + " times");
    }

    /**
     * Redisson has two gaps of its own while it changes its map of a cluster. It ends a subscription before it begins the new
     * one. And its locks throw while a slot has left one node and is not yet entered at the next.
     */
    @Override boolean isAllowed(String step, Throwable error) {
        boolean isUnmapped = error instanceof RedisNodeNotFoundException || error.getCause() instanceof NullPointerException;
        if (isCluster && step.startsWith("lock")) return isUnmapped || error instanceof Doubt;
        if (isCluster) return step.equals("publish") && error instanceof Doubt;
        // A write on a closed connection ends as a timeout. Netty marks such a connection with "!".
        boolean isClosed = error instanceof RedisResponseTimeoutException && error.getMessage().contains(" ! ");
        return isSentinel && isClosed || super.isAllowed(step, error);
    }
}
