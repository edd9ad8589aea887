import java.io.IOException;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import org.apache.hadoop.hbase.HBaseConfiguration;
import org.apache.hadoop.hbase.TableName;
import org.apache.hadoop.hbase.client.Admin;
import org.apache.hadoop.hbase.client.ColumnFamilyDescriptorBuilder;
import org.apache.hadoop.hbase.client.Connection;
import org.apache.hadoop.hbase.client.ConnectionFactory;
import org.apache.hadoop.hbase.client.Put;
import org.apache.hadoop.hbase.client.Result;
import org.apache.hadoop.hbase.client.ResultScanner;
import org.apache.hadoop.hbase.client.Table;
import org.apache.hadoop.hbase.client.TableDescriptorBuilder;
import org.apache.hadoop.hbase.util.Bytes;

/** Stores each number as a row in HBase. hbase-site.xml takes the servers from a system property. */
public final class Rows extends Driver {
    private static final byte[] FAMILY = Bytes.toBytes("f");

    private final Connection hbase;

    private Rows(Connection hbase) {
        this.hbase = hbase;
    }

    @Override
    void checkReady() throws IOException {
        try (Admin admin = hbase.getAdmin()) {
            admin.listTableNames();
        }
    }

    @Override
    void create(String name) throws IOException {
        try (Admin admin = hbase.getAdmin()) {
            admin.createTable(TableDescriptorBuilder.newBuilder(TableName.valueOf(name))
                    .setColumnFamily(ColumnFamilyDescriptorBuilder.of(FAMILY))
                    .build());
        }
    }

    @Override
    void add(String name, int number) throws IOException {
        byte[] row = Bytes.toBytes(number);
        try (Table table = hbase.getTable(TableName.valueOf(name))) {
            table.put(new Put(row).addColumn(FAMILY, FAMILY, row));
        }
    }

    @Override
    List<Set<Integer>> replicas(String name) throws IOException {
        Set<Integer> numbers = new HashSet<>();
        try (Table table = hbase.getTable(TableName.valueOf(name)); ResultScanner scanner = table.getScanner(FAMILY)) {
            for (Result row : scanner) {
                numbers.add(Bytes.toInt(row.getRow()));
            }
        }
        return List.of(numbers);
    }

    public static void main(String[] args) throws IOException {
        new Rows(ConnectionFactory.createConnection(HBaseConfiguration.create())).serve(args[0]);
    }
}
