import java.lang.instrument.Instrumentation;
import net.bytebuddy.agent.builder.AgentBuilder;
import net.bytebuddy.asm.AsmVisitorWrapper;
import net.bytebuddy.description.type.TypeDescription;
import net.bytebuddy.matcher.ElementMatchers;
import net.bytebuddy.pool.TypePool;

/** Installs the bytecode changes of the JVM agents. */
final class Agents {
    private Agents() {}

    /**
     * Applies {@code change} when the class is loaded. Throws if the class does not declare
     * {@code method} itself, because the change would have no effect.
     */
    static void install(Instrumentation jvm, String className, String method, AsmVisitorWrapper change) {
        TypeDescription declared = TypePool.Default.ofSystemLoader().describe(className).resolve();
        if (declared.getDeclaredMethods().filter(ElementMatchers.named(method)).isEmpty()) {
            throw new IllegalArgumentException(className + " declares no method " + method);
        }
        new AgentBuilder.Default()
            .with(AgentBuilder.Listener.StreamWriting.toSystemError().withErrorsOnly())
            // The default filter parses every class that is loaded, which slows the tests down.
            .ignore(ElementMatchers.none())
            .type(ElementMatchers.named(className))
            .transform((builder, type, loader, module) -> builder.visit(change))
            .installOn(jvm);
    }
}
