import java.lang.instrument.Instrumentation;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import net.bytebuddy.asm.Advice;
import net.bytebuddy.asm.AsmVisitorWrapper;
import net.bytebuddy.asm.MemberSubstitution;
import net.bytebuddy.matcher.ElementMatchers;

/**
 * Lets methods of the client pause before they begin, as they may on a busy machine: so a test that
 * races against its own client loses the race.
 *
 * <p>An agent of the JVM; its argument is a list of {@code class#method:milliseconds} with commas
 * between them. With {@code class#method>incrementAndGet}, the method pauses before it increments an
 * {@link AtomicInteger} instead.
 */
public final class Late {
    private static final Map<String, Long> PAUSES = new ConcurrentHashMap<>();

    private Late() {}

    public static void premain(String pauses, Instrumentation jvm) throws NoSuchMethodException {
        for (String pause : pauses.split(",")) {
            String[] parts = pause.split("[#:]");
            String[] methods = parts[1].split(">");
            boolean atCall = methods.length > 1;
            PAUSES.put(atCall ? methods[1] : parts[0] + "." + parts[1], Long.parseLong(parts[2]));
            AsmVisitorWrapper change = atCall
                ? MemberSubstitution.relaxed()
                    .method(ElementMatchers.named(methods[1]))
                    .replaceWith(Late.class.getMethod(methods[1], AtomicInteger.class))
                    .on(ElementMatchers.named(methods[0]))
                : Advice.to(Before.class).on(ElementMatchers.named(methods[0]));
            Agents.install(jvm, parts[0], methods[0], change);
        }
    }

    /** Called by the methods that are late. */
    public static void pause(String method) {
        try {
            Thread.sleep(PAUSES.get(method));
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
    }

    /** Replaces a call of the counter's own method. */
    public static int incrementAndGet(AtomicInteger counter) {
        pause("incrementAndGet");
        return counter.incrementAndGet();
    }

    static final class Before {
        private Before() {}

        @Advice.OnMethodEnter
        static void enter(@Advice.Origin("#t.#m") String method) {
            Late.pause(method);
        }
    }
}
