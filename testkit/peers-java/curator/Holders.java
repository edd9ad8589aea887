import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryNTimes;

/**
 * Idle Curator clients that each hold a lock of their own. See kazoo_holders.py for the protocol.
 *
 * <p>Usage: Holders CONNECT_STRING COUNT
 */
public final class Holders {
    private static final int SESSION_MS = 10_000;

    private static final List<String> ERRORS = new CopyOnWriteArrayList<>();

    private static CuratorFramework connect(String hosts, int number) {
        CuratorFramework client = CuratorFrameworkFactory.builder().connectString(hosts)
            .sessionTimeoutMs(SESSION_MS).connectionTimeoutMs(SESSION_MS).retryPolicy(new RetryNTimes(5, 200)).build();
        client.getConnectionStateListenable().addListener((c, state) -> {
            if (state == ConnectionState.LOST) {
                ERRORS.add("\"client " + number + " lost its session\"");
            }
        });
        client.start();
        return client;
    }

    public static void main(String[] args) throws Exception {
        // For SASL the client does a reverse lookup before each connection, and the tests have no name server.
        System.setProperty("zookeeper.sasl.client", "false");
        List<InterProcessMutex> locks = new ArrayList<>();
        for (int number = 0; number < Integer.parseInt(args[1]); number++) {
            InterProcessMutex lock = new InterProcessMutex(connect(args[0], number), "/holders/curator-" + number);
            lock.acquire();
            locks.add(lock);
        }
        System.out.println("ready");
        System.in.readAllBytes();
        int held = 0;
        for (InterProcessMutex lock : locks) {
            held += lock.getParticipantNodes().size();
        }
        System.out.println("{\"operations\":" + held + ",\"events\":0,\"errors\":" + ERRORS + "}");
        System.exit(0);
    }
}
