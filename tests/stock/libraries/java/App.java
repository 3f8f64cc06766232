import java.io.IOException;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Consumer;
import java.util.stream.*;

/** The steps that each library runs. What a program reads and writes is in ../../libraries.py. */
abstract class App {
    static final String HOST = "127.0.0.1", GROUP = "mymaster", CHANNEL = "news";
    static final String SCRIPT = "return redis.call('INCR', KEYS[1])";
    static final int ROUNDS = 2, MESSAGE_S = 5, STEP_S = 30;
    // The pause between rounds leaves the processors to the servers.
    static final long PAUSE_NS = 2_000_000;

    interface Step { void run(List<String> keys) throws Exception; }

    /** What may happen at a failover under Sentinel. */
    static final class Doubt extends IOException {
        private static final long serialVersionUID = 1;
        Doubt(String why) { super(why); }
    }

    final boolean isCluster, isRouter, isSentinel;
    final List<Integer> ports;
    private final Map<String, Semaphore> steps = new ConcurrentHashMap<>();
    private final Map<String, Long> confirmed = new ConcurrentHashMap<>(), sent = new ConcurrentHashMap<>();
    private final AtomicLong serial = new AtomicLong();

    App(String[] args) {
        isCluster = args[0].equals("cluster");
        isRouter = args[0].equals("router");
        isSentinel = args[0].equals("sentinel");
        ports = Stream.of(args).skip(1).map(Integer::valueOf).toList();
    }

    abstract long incr(String key);
    abstract void set(String key, String value);
    abstract String get(String key);
    abstract long incrByScript(String key);
    abstract List<?> incrInPipeline(List<String> keys) throws Exception;
    abstract List<?> incrInTransaction(List<String> keys);
    abstract void mset(Map<String, String> values);
    abstract List<String> mget(List<String> keys);
    abstract long publish(String message);
    /** Subscribes with a client of its own. With routers, that client uses another one than the publisher. */
    abstract void subscribe(int port, Consumer<String> listener);
    /** The field tcp_port of INFO. */
    abstract String serverPort();

    boolean isAllowed(String step, Throwable error) { return isSentinel && isDoubt(error); }

    void run() throws Exception {
        BlockingQueue<String> heard = new LinkedBlockingQueue<>();
        CountDownLatch subscribed = new CountDownLatch(1);
        subscribe(ports.get(ports.size() - 1), message -> {
            if (message.equals("hello")) subscribed.countDown(); else heard.add(message);
        });
        do publish("hello"); while (!subscribed.await(100, TimeUnit.MILLISECONDS));

        start("counter", keys -> count(keys, () -> keys.stream().map(this::incr).toList()));
        start("script", keys -> count(keys, () -> keys.stream().map(this::incrByScript).toList()));
        start("pipeline", keys -> count(keys, () -> incrInPipeline(keys)));
        start("read", keys -> {
            for (String key : keys) {
                String value = fresh();
                set(key, value);
                expect(value, get(key));
            }
        });
        start("publish", keys -> {
            String message = fresh();
            long receivers = publish(message);
            receive(message, heard);
            if (isRouter) expect(1L, receivers);
        });
        if (isRouter) {
            start("multi", keys -> count(keys, () -> incrInTransaction(keys)));
            start("mset", keys -> {
                Map<String, String> values = keys.stream().collect(Collectors.toMap(key -> key, key -> fresh()));
                mset(values);
                expect(keys.stream().map(values::get).toList(), mget(keys));
            });
        }
        for (Scanner input = new Scanner(System.in); input.hasNextLine(); input.nextLine()) {
            steps.values().forEach(Semaphore::drainPermits);
            for (var step : steps.entrySet()) {
                if (!step.getValue().tryAcquire(ROUNDS, STEP_S, TimeUnit.SECONDS)) fail(step.getKey(), new TimeoutException());
            }
            System.out.println("worked " + (isSentinel ? serverPortIfConnected() : "0"));
        }
        System.exit(0);
    }

    /** Repeats a step in a thread. Its four keys lie in three shards. */
    void start(String name, Step step) {
        List<String> keys = IntStream.range(0, 4).mapToObj(i -> name + ":" + i).toList();
        Semaphore rounds = new Semaphore(0);
        steps.put(name, rounds);
        background(() -> {
            while (steps.containsKey(name)) {
                try {
                    step.run(keys);
                    rounds.release();
                } catch (Exception | AssertionError error) {
                    error.printStackTrace();
                    if (isAllowed(name, error)) report("doubt", name, error); else fail(name, error);
                }
                LockSupport.parkNanos(PAUSE_NS);
            }
            rounds.release(ROUNDS);
        });
    }

    /** Runs a call that increments each key once. Only a call that failed leaves open what the next one returns. */
    void count(List<String> keys, Callable<List<?>> increment) throws Exception {
        keys.forEach(key -> sent.merge(key, 1L, Long::sum));
        List<?> values = increment.call();
        expect(keys.size(), values.size());
        boolean isDoubled = false;
        for (int i = 0; i < keys.size(); i++) {
            String key = keys.get(i);
            long value = ((Number) values.get(i)).longValue(), least = confirmed.getOrDefault(key, 0L) + 1, most = sent.get(key);
            if (value < least || value > most + 1) throw new AssertionError(key + " is " + value + " instead of " + least);
            isDoubled |= value > most;
            confirmed.put(key, value);
            sent.put(key, value);
        }
        if (isDoubled) throw new Doubt("a write ran twice: " + values);
    }

    private static void receive(Object wanted, BlockingQueue<?> queue) throws Exception {
        Object got = queue.poll(MESSAGE_S, TimeUnit.SECONDS);
        if (wanted.equals(got)) return;
        queue.clear();
        throw new Doubt("received " + got + " instead of " + wanted);
    }

    static void expect(Object wanted, Object got) {
        if (!Objects.equals(wanted, got)) throw new AssertionError("got " + got + " instead of " + wanted);
    }

    String fresh() { return "value " + serial.incrementAndGet(); }

    static String portIn(String info) { return info.split("tcp_port:")[1].split("\r")[0]; }

    static void background(Runnable work) {
        Thread thread = new Thread(work);
        thread.setDaemon(true);
        thread.start();
    }

    private void fail(String step, Throwable error) {
        report("failed", step, error);
        steps.remove(step);
    }

    private static void report(String kind, String step, Throwable error) {
        if (error.getCause() != null) report(kind, step, error.getCause());
        else System.out.println(kind + " " + step + ": " + error.toString().replace('\n', ' '));
    }

    /** The libraries have no common class for a broken connection. */
    private static boolean isDoubt(Throwable error) {
        if (error instanceof IOException || error.getClass().getSimpleName().contains("Connection")) return true;
        return error.getCause() != null && isDoubt(error.getCause());
    }

    private String serverPortIfConnected() {
        try {
            return serverPort();
        } catch (RuntimeException error) {
            if (isDoubt(error)) return "0";
            throw error;
        }
    }
}
