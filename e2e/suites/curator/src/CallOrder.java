import java.lang.instrument.Instrumentation;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Stream;
import net.bytebuddy.asm.Advice;
import net.bytebuddy.matcher.ElementMatchers;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;

/**
 * A JVM agent that enforces the order of calls that some of Curator's tests assume between the
 * client's threads. As a JUnit listener, it activates the rules of each test when that starts.
 * {@code call_order.rs} tests the rules with injected delays.
 */
public final class CallOrder implements TestExecutionListener {
    private static final long LIMIT_SECONDS = 5;

    private static final String CURATOR = "org.apache.curator.";
    private static final String RECIPES = CURATOR + "framework.recipes.";
    private static final String IMPS = CURATOR + "framework.imps.";
    private static final String EXPIRED_TEST = IMPS + "TestEnabledSessionExpiredState";
    private static final String LATCH_TEST = RECIPES + "leader.TestLeaderLatch";
    private static final String MUTEX_TEST = RECIPES + "locks.TestInterProcessMutex";
    private static final String STATE_EVENT = CURATOR + "ConnectionState#process";
    private static final String NEW_SESSION = CURATOR + "ConnectionState#reset";
    private static final String EXPIRE = "org.apache.zookeeper.ZooKeeperTestable#injectSessionExpiration";
    private static final String ASSERTIONS = "org.junit.jupiter.api.Assertions";

    private static final List<Rule> RULES = List.of(
        // The client reports its connection after the listener is added.
        new Rule(EXPIRED_TEST, STATE_EVENT, 1, EXPIRED_TEST + "#setup", 1),
        // The client reports the disconnect after the read has started.
        new Rule(EXPIRED_TEST + "#testReconnectWithoutExpiration", STATE_EVENT, 2,
            CURATOR + "CuratorZookeeperClient#internalBlockUntilConnectedOrTimedOut", 1),
        // The client reports the expiry after the session is marked as closed.
        new Rule(RECIPES + "cache.TestTreeCache#testKilledSession", STATE_EVENT, 2, EXPIRE, 1),
        // The update follows the cache's first read of the node. The cache's other two events are for its
        // root and its initialization.
        new Rule(RECIPES + "cache.TestCuratorCache#testUpdateWhenNotCachingData",
            IMPS + "CuratorFrameworkBase#setData", 1, RECIPES + "cache.CuratorCacheImpl#callListeners", 3),
        // The second latch learns that it leads after both resets have begun. At its start, each latch
        // checks its leadership once and sets it twice.
        new Rule(LATCH_TEST + "#testResettingOfLeadershipAfterConcurrentLeadershipChange",
            RECIPES + "leader.LeaderLatch#checkLeadership", 3, RECIPES + "leader.LeaderLatch#setLeadership", 6),
        // These two tests read their counters after the last expected callback.
        new Rule(LATCH_TEST + "#testCallbackNotifyLeader",
            ASSERTIONS + "#assertEquals", 1, LATCH_TEST + "$12#notLeader", 17),
        new Rule(LATCH_TEST + "#testNoServerAtStart", ASSERTIONS + "#assertTrue", 1, LATCH_TEST + "$15#isLeader", 1),
        // The consumer lists the queue again after the item with the highest priority was sent.
        new Rule(RECIPES + "queue.TestDistributedPriorityQueue#testAdditions",
            RECIPES + "queue.ChildrenCache#sync", 2, RECIPES + "queue.DistributedQueue#internalPut", 2),
        // The session expires after the second thread has set its watch.
        new Rule(MUTEX_TEST + "#testKilledSession", EXPIRE, 1, IMPS + "GetDataBuilderImpl#forPath", 1),
        // The next read starts after Curator has replaced the expired session.
        new Rule(MUTEX_TEST + "#testKilledSession", IMPS + "CuratorFrameworkBase#getChildren", 3, NEW_SESSION, 2),
        new Rule(MUTEX_TEST + "#testPersistentLock", IMPS + "CuratorFrameworkBase#checkExists", 1, NEW_SESSION, 2));

    private static final Map<Rule, Progress> ACTIVE = new ConcurrentHashMap<>();

    /**
     * In {@code test}, which is a class or a method, call number {@code firstCall} of {@code waiter}
     * and all later ones wait until {@code awaited} has returned {@code returns} times.
     */
    private record Rule(String test, String waiter, int firstCall, String awaited, int returns) {}

    private record Progress(AtomicInteger calls, CountDownLatch returns) {}

    public static void premain(String unused, Instrumentation jvm) {
        RULES.stream().flatMap(rule -> Stream.of(rule.waiter(), rule.awaited())).distinct().forEach(method -> {
            String[] names = method.split("#");
            Agents.install(jvm, names[0], names[1], Advice.to(CallOrder.class).on(ElementMatchers.named(names[1])));
        });
    }

    @Override
    public void executionStarted(TestIdentifier test) {
        ACTIVE.clear();
        if (test.getSource().orElse(null) instanceof MethodSource source) {
            List<String> names = List.of(source.getClassName(), source.getClassName() + "#" + source.getMethodName());
            for (Rule rule : RULES) {
                if (names.contains(rule.test())) {
                    ACTIVE.put(rule, new Progress(new AtomicInteger(), new CountDownLatch(rule.returns())));
                }
            }
        }
    }

    /** After a timeout the call proceeds, and the test's assertions decide. */
    @Advice.OnMethodEnter(inline = false)
    public static void enter(@Advice.Origin("#t\\##m") String method) throws InterruptedException {
        for (Map.Entry<Rule, Progress> active : ACTIVE.entrySet()) {
            Rule rule = active.getKey();
            Progress progress = active.getValue();
            boolean waits = rule.waiter().equals(method) && progress.calls().incrementAndGet() >= rule.firstCall();
            if (waits && !progress.returns().await(LIMIT_SECONDS, TimeUnit.SECONDS)) {
                System.err.println("timed out: " + rule);
            }
        }
    }

    @Advice.OnMethodExit(inline = false)
    public static void exit(@Advice.Origin("#t\\##m") String method) {
        ACTIVE.forEach((rule, progress) -> {
            if (rule.awaited().equals(method)) {
                progress.returns().countDown();
            }
        });
    }
}
