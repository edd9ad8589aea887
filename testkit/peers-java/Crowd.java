import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.Watcher.Event.KeeperState;
import org.apache.zookeeper.ZooDefs.Ids;
import org.apache.zookeeper.ZooKeeper;

/**
 * Many light clients, as in kazoo_crowd.py. Each writes every other second, and every tenth one holds a lock.
 *
 * <p>Usage: Crowd host:port COUNT; ends when standard input does.
 */
public final class Crowd {
    private static final int SESSION_MS = 30_000;
    private static final int ROUND_MS = 2_000;

    private static final List<String> LOST = new CopyOnWriteArrayList<>();
    private static final List<String> ERRORS = new CopyOnWriteArrayList<>();
    private static final CountDownLatch STOP = new CountDownLatch(1);

    private Crowd() {
    }

    private static String path(ZooKeeper zk) {
        return "/java-crowd-" + Long.toHexString(zk.getSessionId());
    }

    private static ZooKeeper connect(String hosts, int number) throws Exception {
        boolean holdsLock = number % 10 == 0;
        CountDownLatch connected = new CountDownLatch(1);
        ZooKeeper zk = new ZooKeeper(hosts, SESSION_MS, event -> {
            if (event.getState() == KeeperState.SyncConnected) {
                connected.countDown();
            } else if (event.getState() == KeeperState.Expired) {
                ERRORS.add("\"the session of client " + number + " expired\"");
            } else if (event.getState() == KeeperState.Disconnected && holdsLock && STOP.getCount() > 0) {
                LOST.add("[" + System.currentTimeMillis() + ",0]");
            }
        });
        if (!connected.await(60, TimeUnit.SECONDS)) {
            throw new IllegalStateException("no connection to " + hosts);
        }
        zk.create(path(zk), new byte[0], Ids.OPEN_ACL_UNSAFE, holdsLock ? CreateMode.EPHEMERAL : CreateMode.PERSISTENT);
        return zk;
    }

    private static boolean write(ZooKeeper zk) throws KeeperException, InterruptedException {
        try {
            zk.setData(path(zk), new byte[0], -1);
            return true;
        } catch (KeeperException.ConnectionLossException e) {
            return false;
        }
    }

    /** Connects the clients, and lets them write in turn. */
    public static void main(String[] args) throws Exception {
        // Each client looks up the name of its server's address, which takes seconds where no DNS server answers.
        System.setProperty("jdk.net.hosts.file", "/etc/hosts");
        List<ZooKeeper> clients = new ArrayList<>();
        for (int number = 0; number < Integer.parseInt(args[1]); number++) {
            clients.add(connect(args[0], number));
        }
        System.out.println("ready");
        FutureTask<Long> writes = new FutureTask<>(() -> {
            long operations = 0;
            for (int turn = 0; !STOP.await(ROUND_MS / clients.size(), TimeUnit.MILLISECONDS); turn++) {
                operations += write(clients.get(turn % clients.size())) ? 1 : 0;
            }
            return operations;
        });
        new Thread(writes).start();
        System.in.readAllBytes();
        STOP.countDown();
        long operations = writes.get();
        for (ZooKeeper zk : clients) {
            zk.close();
        }
        System.out.println("{\"operations\":" + operations + ",\"events\":0,\"lost\":" + LOST
                + ",\"errors\":" + ERRORS + "}");
    }
}
