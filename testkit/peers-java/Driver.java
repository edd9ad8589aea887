import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.locks.LockSupport;
import java.util.function.IntConsumer;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException.Code;
import org.apache.zookeeper.Op;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.ZooDefs.Ids;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.client.HostProvider;

/**
 * Runs sessions of Apache's client on commands from standard input. e2e/lab/src/lab/drivers.rs describes the
 * protocol.
 */
public final class Driver {
    private static final Map<String, ZooKeeper> SESSIONS = new ConcurrentHashMap<>();

    /** The library's host provider without the shuffle. */
    private static final class OrderedHosts implements HostProvider {
        private final List<InetSocketAddress> hosts = new ArrayList<>();
        private int next;
        private int tried;

        OrderedHosts(String list) throws IOException {
            for (String host : list.split(",")) {
                String[] parts = host.split(":");
                // An address with a name needs no reverse lookup.
                InetAddress address = InetAddress.getByAddress(parts[0], InetAddress.getByName(parts[0]).getAddress());
                hosts.add(new InetSocketAddress(address, Integer.parseInt(parts[1])));
            }
        }

        public int size() {
            return hosts.size();
        }

        public InetSocketAddress next(long spinDelayMs) {
            if (tried > 0 && tried % size() == 0) {
                LockSupport.parkNanos(spinDelayMs * 1_000_000);
            }
            tried++;
            return hosts.get(next++ % size());
        }

        public void onConnected() {
            tried = 1;
        }

        public boolean updateServerList(Collection<InetSocketAddress> servers, InetSocketAddress current) {
            return false;
        }
    }

    private static void report(String client, String event) {
        System.out.println(System.currentTimeMillis() + " " + client + " " + event);
    }

    private static void connect(String client, String list, OrderedHosts hosts, int timeoutMs) {
        Watcher watcher = event -> {
            switch (event.getState()) {
                case SyncConnected -> report(client, "connected");
                case Disconnected -> report(client, "disconnected");
                case Expired -> {
                    report(client, "expired");
                    connect(client, list, hosts, timeoutMs);
                }
                default -> { }
            }
        };
        try {
            SESSIONS.put(client, new ZooKeeper(list, timeoutMs, watcher, false, hosts));
        } catch (IOException e) {
            e.printStackTrace();
            System.exit(1);
        }
    }

    private static void submit(ZooKeeper zk, String verb, String path, int number, IntConsumer done) {
        switch (verb) {
            case "create", "lock" -> zk.create(path, new byte[0], Ids.OPEN_ACL_UNSAFE,
                verb.equals("lock") ? CreateMode.EPHEMERAL : CreateMode.PERSISTENT,
                (code, p, c, name) -> done.accept(code), null);
            case "set" -> zk.setData(path, new byte[number], -1, (code, p, c, stat) -> done.accept(code), null);
            case "read" -> zk.exists(path, false, (code, p, c, stat) -> done.accept(code), null);
            case "multi" -> zk.multi(Collections.nCopies(number, Op.setData(path, new byte[0], -1)),
                (code, p, c, results) -> done.accept(code), null);
            default -> throw new IllegalArgumentException(verb);
        }
    }

    private static void watch(String client, String path, IntConsumer done) {
        Watcher watcher = event -> {
            if (event.getType() == Watcher.Event.EventType.NodeDataChanged) {
                report(client, "changed");
            }
        };
        SESSIONS.get(client).exists(path, watcher,
            (code, p, c, stat) -> done.accept(code == Code.NONODE.intValue() ? 0 : code), null);
    }

    private static void close(String client, IntConsumer done) {
        try {
            SESSIONS.remove(client).close();
            done.accept(0);
        } catch (InterruptedException e) {
            throw new IllegalStateException(e);
        }
    }

    public static void main(String[] args) throws IOException {
        System.setProperty("zookeeper.sasl.client", "false");
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null;) {
            String[] words = line.split(" ");
            String client = words[0];
            String request = words[1];
            String verb = words[2];
            String target = words[3];
            int number = Integer.parseInt(words[4]);
            IntConsumer done = code -> report(client, (code == 0 ? "ok " : "failed ") + request);
            switch (verb) {
                case "open" -> connect(client, target, new OrderedHosts(target), number);
                case "close" -> new Thread(() -> close(client, done)).start();
                case "update" -> SESSIONS.get(client).setData(target, new byte[number], -1, (code, p, c, stat) ->
                    report(client, code == 0 ? "ok " + request + " " + stat.getVersion() : "failed " + request), null);
                case "watch" -> watch(client, target, done);
                default -> submit(SESSIONS.get(client), verb, target, number, done);
            }
        }
    }
}
