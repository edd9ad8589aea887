import java.lang.instrument.Instrumentation;
import java.util.concurrent.TimeUnit;
import net.bytebuddy.asm.Advice;
import net.bytebuddy.matcher.ElementMatchers;
import org.apache.curator.ensemble.EnsembleProvider;
import org.apache.curator.framework.imps.EnsembleTracker;
import org.apache.zookeeper.server.quorum.flexible.QuorumVerifier;

/**
 * A JVM agent that makes {@code TestReconfiguration} wait for the callback that updates the
 * client's connection string. Its tests compare that string right after {@code assertConfig}.
 */
public final class AwaitConfig {
    private static final long LIMIT_SECONDS = 5;
    private static final long POLL_MS = 10;

    private AwaitConfig() {}

    public static void premain(String unused, Instrumentation jvm) {
        String method = "assertConfig";
        Agents.install(jvm, "org.apache.curator.framework.imps.TestReconfiguration", method,
            Advice.to(AwaitConfig.class).on(ElementMatchers.named(method)));
    }

    /** A timeout is left to the test's assertion, because some tests expect no update. */
    @Advice.OnMethodExit(inline = false)
    public static void await(
        @Advice.Argument(0) QuorumVerifier config,
        @Advice.FieldValue("ensembleProvider") EnsembleProvider provider) throws Exception {
        String expected = EnsembleTracker.configToConnectionString(config);
        long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(LIMIT_SECONDS);
        while (provider != null && System.nanoTime() - end < 0) {
            String withoutChroot = provider.getConnectionString().split("/")[0];
            if (withoutChroot.equals(expected)) {
                return;
            }
            Thread.sleep(POLL_MS);
        }
    }
}
