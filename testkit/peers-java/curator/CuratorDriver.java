import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.concurrent.Semaphore;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.cache.CuratorCacheListener;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryForever;

/**
 * Runs one Curator session on commands from standard input. e2e/lab/src/lab/drivers.rs describes the protocol.
 */
public final class CuratorDriver {
    /** One permit for each znode that the cache has loaded. */
    private static final Semaphore LOADED = new Semaphore(0);

    private static CuratorFramework curator;

    private static void report(String client, String event) {
        System.out.println(System.currentTimeMillis() + " " + client + " " + event);
    }

    private static void connect(String client, String hosts, int timeoutMs) {
        // The ensemble tracker would add the other servers to the connect string.
        curator = CuratorFrameworkFactory.builder().connectString(hosts).ensembleTracker(false)
            .sessionTimeoutMs(timeoutMs).connectionTimeoutMs(timeoutMs).retryPolicy(new RetryForever(200)).build();
        curator.getConnectionStateListenable().addListener((c, state) -> report(client, switch (state) {
            case SUSPENDED -> "disconnected";
            case LOST -> "expired";
            default -> "connected";
        }));
        curator.start();
    }

    private static void cache(String path, Runnable done) {
        CuratorCache cache = CuratorCache.build(curator, path);
        cache.listenable().addListener(
            CuratorCacheListener.builder().forCreates(node -> LOADED.release()).forInitialized(done).build());
        cache.start();
    }

    private static void acquire(String client, String request, String path) {
        try {
            new InterProcessMutex(curator, path).acquire();
            report(client, "ok " + request);
        } catch (Exception e) {
            e.printStackTrace();
            report(client, "failed " + request);
        }
    }

    public static void main(String[] args) throws Exception {
        // For SASL the client does a reverse lookup before each connection, and the tests have no name server.
        System.setProperty("zookeeper.sasl.client", "false");
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null;) {
            String[] words = line.split(" ");
            String client = words[0];
            String request = words[1];
            String target = words[3];
            int number = Integer.parseInt(words[4]);
            Runnable done = () -> report(client, "ok " + request);
            switch (words[2]) {
                case "open" -> connect(client, target, number);
                case "acquire" -> new Thread(() -> acquire(client, request, target)).start();
                case "cache" -> cache(target, done);
                case "await" -> new Thread(() -> {
                    LOADED.acquireUninterruptibly(number);
                    done.run();
                }).start();
                default -> throw new IllegalArgumentException(line);
            }
        }
        System.exit(0);
    }
}
