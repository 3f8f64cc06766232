// The protocol of applications.py, for Redisson's lock and rate limiter. A client is a thread.
import java.time.Duration;
import java.util.*;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.*;
import java.util.stream.*;
import org.redisson.Redisson;
import org.redisson.api.*;
import org.redisson.config.Config;

final class RedissonUnits {
    private static final int USERS = 100;

    private record Work(IntConsumer unit, BooleanSupplier isRight) {}

    public static void main(String[] args) throws Exception {
        System.setProperty("org.slf4j.simpleLogger.defaultLogLevel", "warn");
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1);
        });
        int clients = Integer.parseInt(args[2]), total = Integer.parseInt(args[3]);
        Config config = new Config();
        config.useSingleServer().setAddress("redis://127.0.0.1:" + args[1]);
        Work work = args[0].equals("lock") ? lock(Redisson.create(config), total) : limiter(Redisson.create(config), total);
        for (Scanner input = new Scanner(System.in); input.hasNextInt(); ) {
            LongStream latencies = run(work, clients, input.nextInt(), input.nextInt());
            System.out.println(latencies.mapToObj(Long::toString).collect(Collectors.joining(" ")));
        }
        System.exit(work.isRight.getAsBoolean() ? 0 : 1);
    }

    private static LongStream run(Work work, int clients, int first, int end) throws InterruptedException {
        long[] latencies = new long[end];
        List<Thread> threads = IntStream.range(0, clients).mapToObj(at -> new Thread(() -> {
            for (int number = first + at; number < end; number += clients) {
                long begunNs = System.nanoTime();
                work.unit.accept(number);
                latencies[number] = (System.nanoTime() - begunNs) / 1000;
            }
        })).toList();
        threads.forEach(Thread::start);
        for (Thread thread : threads) thread.join();
        return Arrays.stream(latencies, first, end);
    }

    /** All clients want one lock. Its holder adds to a counter, which would lose increments with two holders. */
    private static Work lock(RedissonClient client, int total) {
        RLock lock = client.getLock("stock");
        RAtomicLong counter = client.getAtomicLong("sold");
        return new Work(number -> {
            lock.lock();
            counter.set(counter.get() + 1);
            lock.unlock();
        }, () -> counter.get() == total && !lock.isLocked());
    }

    private static Work limiter(RedissonClient client, int total) {
        int quota = total / USERS * 9 / 10;
        List<RRateLimiter> limiters = IntStream.range(0, USERS).mapToObj(user -> client.getRateLimiter("user:" + user)).toList();
        limiters.forEach(limiter -> limiter.trySetRate(RateType.OVERALL, quota, Duration.ofHours(1)));
        AtomicInteger allowed = new AtomicInteger();
        IntConsumer unit = number -> allowed.addAndGet(limiters.get(number % USERS).tryAcquire() ? 1 : 0);
        return new Work(unit, () -> allowed.get() == USERS * quota);
    }
}
