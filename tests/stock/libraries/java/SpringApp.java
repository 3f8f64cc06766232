import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.function.Consumer;
import org.springframework.data.redis.connection.*;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.data.redis.core.*;
import org.springframework.data.redis.core.script.RedisScript;
import org.springframework.data.redis.listener.*;
import org.springframework.data.redis.serializer.RedisSerializer;
import org.springframework.session.*;
import org.springframework.session.data.redis.RedisIndexedSessionRepository;
import org.springframework.session.data.redis.config.ConfigureNotifyKeyspaceEventsAction;
import org.springframework.session.events.SessionExpiredEvent;

/** Spring Data Redis on Lettuce, with Spring Session. */
final class SpringApp extends App {
    private final LettuceConnectionFactory factory = connect(ports.get(0));
    private final StringRedisTemplate template = new StringRedisTemplate(factory);
    private final RedisScript<Long> script = RedisScript.of(SCRIPT, Long.class);
    private final BlockingQueue<String> expired = new LinkedBlockingQueue<>();

    SpringApp(String[] args) { super(args); }

    public static void main(String[] args) throws Exception {
        SpringApp app = new SpringApp(args);
        RedisIndexedSessionRepository repository = app.repository();
        app.start("login", users -> app.logInAndOut(repository, users));
        // In a cluster Spring Session subscribes at one node, so it misses the events of the other shards.
        if (!app.isCluster) app.start("expiry", users -> app.letExpire(repository, users));
        app.run();
    }

    private LettuceConnectionFactory connect(int port) {
        List<String> nodes = ports.stream().map(each -> HOST + ":" + each).toList();
        RedisConfiguration configuration = new RedisStandaloneConfiguration(HOST, port);
        if (isCluster) configuration = new RedisClusterConfiguration(nodes);
        if (isSentinel) configuration = new RedisSentinelConfiguration(GROUP, Set.copyOf(nodes));
        LettuceConnectionFactory made = new LettuceConnectionFactory(configuration);
        made.start();
        return made;
    }

    long incr(String key) { return template.opsForValue().increment(key); }
    void set(String key, String value) { template.opsForValue().set(key, value); }
    String get(String key) { return template.opsForValue().get(key); }
    long incrByScript(String key) { return template.execute(script, List.of(key)); }
    void mset(Map<String, String> values) { template.opsForValue().multiSet(values); }
    List<String> mget(List<String> keys) { return template.opsForValue().multiGet(keys); }
    long publish(String message) { return template.convertAndSend(CHANNEL, message); }
    String serverPort() { return template.execute(c -> c.serverCommands().info(), true).getProperty("tcp_port"); }

    List<?> incrInPipeline(List<String> keys) {
        return template.executePipelined((RedisCallback<?>) connection -> {
            keys.forEach(key -> connection.stringCommands().incr(key.getBytes()));
            return null;
        });
    }

    List<?> incrInTransaction(List<String> keys) {
        return template.execute((RedisCallback<List<?>>) connection -> {
            connection.multi();
            keys.forEach(key -> connection.stringCommands().incr(key.getBytes()));
            return connection.exec();
        });
    }

    void subscribe(int port, Consumer<String> listener) {
        listen(connect(port), (message, pattern) -> listener.accept(new String(message.getBody())), new ChannelTopic(CHANNEL));
    }

    private static void listen(RedisConnectionFactory connections, MessageListener listener, Topic... topics) {
        RedisMessageListenerContainer container = new RedisMessageListenerContainer();
        container.setConnectionFactory(connections);
        container.addMessageListener(listener, List.of(topics));
        container.afterPropertiesSet();
        container.start();
    }

    /** Does what @EnableRedisIndexedHttpSession does, which needs a servlet container. */
    private RedisIndexedSessionRepository repository() {
        RedisTemplate<String, Object> objects = new RedisTemplate<>();
        objects.setConnectionFactory(factory);
        objects.setKeySerializer(RedisSerializer.string());
        objects.setHashKeySerializer(RedisSerializer.string());
        objects.afterPropertiesSet();
        try (RedisConnection connection = factory.getConnection()) {
            new ConfigureNotifyKeyspaceEventsAction().configure(connection);
        }
        RedisIndexedSessionRepository repository = new RedisIndexedSessionRepository(objects);
        repository.setApplicationEventPublisher(event -> {
            if (event instanceof SessionExpiredEvent expiry) expired.add(expiry.getSessionId());
        });
        repository.afterPropertiesSet();
        listen(factory, repository, new ChannelTopic(repository.getSessionDeletedChannel()),
                new ChannelTopic(repository.getSessionExpiredChannel()),
                new PatternTopic(repository.getSessionCreatedChannelPrefix() + "*"));
        return repository;
    }

    private <S extends Session> void logInAndOut(FindByIndexNameSessionRepository<S> repository, List<String> users) {
        for (String user : users) {
            S session = repository.createSession();
            session.setMaxInactiveInterval(Duration.ofHours(1));
            repository.save(session);
            // Spring Security changes the id at a login, which renames the keys.
            String id = session.changeSessionId();
            session.setAttribute(FindByIndexNameSessionRepository.PRINCIPAL_NAME_INDEX_NAME, user);
            repository.save(session);
            expect(true, repository.findByPrincipalName(user).containsKey(id));
            repository.deleteById(id);
            expect(null, repository.findById(id));
            // The rest would live for five minutes. Among thousands of those, Redis finds expired keys late.
            template.delete("spring:session:sessions:" + id);
        }
    }

    private <S extends Session> void letExpire(SessionRepository<S> repository, List<String> users) throws Exception {
        Set<String> waiting = new HashSet<>();
        for (String user : users) {
            S session = repository.createSession();
            session.setMaxInactiveInterval(Duration.ofSeconds(1));
            session.setAttribute("user", user);
            repository.save(session);
            waiting.add(session.getId());
        }
        while (!waiting.isEmpty()) {
            String id = expired.poll(MESSAGE_S, TimeUnit.SECONDS);
            if (id == null) throw new Doubt("no event came for " + waiting.size() + " expired sessions");
            waiting.remove(id);
        }
    }
}
