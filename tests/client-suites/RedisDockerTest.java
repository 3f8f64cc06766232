package org.redisson;

import java.util.function.BiConsumer;
import java.util.function.Consumer;
import org.junit.jupiter.api.Assumptions;
import org.junit.jupiter.api.BeforeEach;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

/** Takes the place of the class with which Redisson's tests start containers. It connects to a server that runs already. */
public class RedisDockerTest {
    protected static final RedissonClient redisson = connect();

    protected record ClusterData(RedissonClient redisson) {}

    private static RedissonClient connect() {
        Config config = new Config();
        config.useSingleServer().setAddress("redis://127.0.0.1:" + System.getProperty("port"));
        return Redisson.create(config);
    }

    @BeforeEach
    public void emptyServer() {
        redisson.getKeys().flushall();
    }

    protected static void testInCluster(Consumer<RedissonClient> test) {
        Assumptions.abort("it needs a cluster of its own");
    }

    protected void withNewCluster(Consumer<ClusterData> test) {
        testInCluster(null);
    }

    protected void withNewCluster(BiConsumer<Object, RedissonClient> test) {
        testInCluster(null);
    }
}
