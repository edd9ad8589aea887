import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import org.apache.helix.HelixAdmin;
import org.apache.helix.HelixManager;
import org.apache.helix.HelixManagerFactory;
import org.apache.helix.InstanceType;
import org.apache.helix.NotificationContext;
import org.apache.helix.manager.zk.ZKHelixAdmin;
import org.apache.helix.model.IdealState;
import org.apache.helix.model.InstanceConfig;
import org.apache.helix.model.Message;
import org.apache.helix.model.OnlineOfflineSMD;
import org.apache.helix.participant.statemachine.StateModel;
import org.apache.helix.participant.statemachine.StateModelFactory;
import org.apache.helix.participant.statemachine.StateModelInfo;
import org.apache.helix.participant.statemachine.Transition;
import org.apache.helix.spectator.RoutingTableProvider;

/**
 * Runs a Helix controller, two participants and a spectator, and stores each number as a partition of a resource.
 *
 * <p>The ideal state names the participants of each partition, as Pinot's does for its segments.
 */
public final class Segments extends Driver {
    private static final String CLUSTER = "pinot";
    private static final String ONLINE = "ONLINE";
    private static final long LIMIT_NS = TimeUnit.SECONDS.toNanos(60);

    private final Map<String, Participant> participants =
            Map.of("localhost_1", new Participant(), "localhost_2", new Participant());
    private final String servers;
    private final HelixAdmin admin;
    private final HelixManager controller;
    private final RoutingTableProvider routes;

    private Segments(String servers) throws Exception {
        this.servers = servers;
        admin = new ZKHelixAdmin.Builder().setZkAddress(servers).build();
        if (!admin.getClusters().contains(CLUSTER)) {
            admin.addCluster(CLUSTER);
            admin.addStateModelDef(CLUSTER, OnlineOfflineSMD.name, OnlineOfflineSMD.build());
            for (String name : participants.keySet()) {
                admin.addInstance(CLUSTER, InstanceConfig.toInstanceConfig(name));
            }
        }
        for (Map.Entry<String, Participant> each : participants.entrySet()) {
            HelixManager manager = manager(each.getKey(), InstanceType.PARTICIPANT);
            manager.getStateMachineEngine().registerStateModelFactory(OnlineOfflineSMD.name, each.getValue());
            manager.connect();
        }
        controller = manager("controller", InstanceType.CONTROLLER);
        controller.connect();
        HelixManager spectator = manager("broker", InstanceType.SPECTATOR);
        spectator.connect();
        routes = new RoutingTableProvider(spectator);
        routes.addRoutingTableChangeListener((snapshot, context) -> routesChanged(), null);
    }

    /** The manager closes its session at SIGTERM, so that the next process does not wait for the expiry. */
    private HelixManager manager(String name, InstanceType type) {
        HelixManager manager = HelixManagerFactory.getZKHelixManager(CLUSTER, name, type, servers);
        Runtime.getRuntime().addShutdownHook(new Thread(manager::disconnect));
        return manager;
    }

    private synchronized void routesChanged() {
        notifyAll();
    }

    /** Waits until the spectator routes the partition to both participants, and both have loaded it. */
    private synchronized void awaitOnline(String table, String partition) throws Exception {
        long deadline = System.nanoTime() + LIMIT_NS;
        while (routes.getInstancesForResource(table, partition, ONLINE).size() < participants.size()
                || !participants.values().stream().allMatch(each -> each.online(table).contains(partition))) {
            long left = deadline - System.nanoTime();
            if (left <= 0) {
                throw new TimeoutException(partition + " of " + table + " is not online");
            }
            TimeUnit.NANOSECONDS.timedWait(this, left);
        }
    }

    @Override
    void checkReady() {
        if (!controller.isLeader()) {
            throw new IllegalStateException("the controller does not lead");
        }
    }

    @Override
    void create(String table) {
        IdealState state = new IdealState(table);
        state.setStateModelDefRef(OnlineOfflineSMD.name);
        state.setRebalanceMode(IdealState.RebalanceMode.CUSTOMIZED);
        state.setReplicas(Integer.toString(participants.size()));
        state.setNumPartitions(0);
        admin.addResource(CLUSTER, table, state);
    }

    @Override
    void add(String table, int number) throws Exception {
        String partition = Integer.toString(number);
        IdealState state = admin.getResourceIdealState(CLUSTER, table);
        for (String name : participants.keySet()) {
            state.setPartitionState(partition, name, ONLINE);
        }
        state.setNumPartitions(state.getPartitionSet().size());
        admin.setResourceIdealState(CLUSTER, table, state);
        awaitOnline(table, partition);
    }

    @Override
    List<Set<Integer>> replicas(String table) throws Exception {
        for (String partition : admin.getResourceIdealState(CLUSTER, table).getPartitionSet()) {
            awaitOnline(table, partition);
        }
        return participants.values().stream().map(each -> each.numbers(table)).toList();
    }

    public static void main(String[] args) throws Exception {
        new Segments(args[1]).serve(args[0]);
    }

    /** Records the partitions that the controller has told one participant to load. */
    private final class Participant extends StateModelFactory<Segment> {
        private final Map<String, Set<String>> tables = new ConcurrentHashMap<>();

        Set<String> online(String table) {
            return tables.computeIfAbsent(table, name -> ConcurrentHashMap.newKeySet());
        }

        Set<Integer> numbers(String table) {
            return new HashSet<>(online(table).stream().map(Integer::valueOf).toList());
        }

        @Override
        public Segment createNewStateModel(String table, String partition) {
            return new Segment(online(table), partition);
        }
    }

    /** The state machine of one partition on one participant. Helix calls it by reflection. */
    @StateModelInfo(initialState = "OFFLINE", states = {"OFFLINE", ONLINE})
    public final class Segment extends StateModel {
        private final Set<String> online;
        private final String partition;

        Segment(Set<String> online, String partition) {
            this.online = online;
            this.partition = partition;
        }

        @Transition(from = "OFFLINE", to = ONLINE)
        public void load(Message message, NotificationContext context) {
            online.add(partition);
            routesChanged();
        }

        @Transition(from = ONLINE, to = "OFFLINE")
        public void unload(Message message, NotificationContext context) {
            reset();
        }

        @Override
        public void reset() {
            online.remove(partition);
        }
    }
}
