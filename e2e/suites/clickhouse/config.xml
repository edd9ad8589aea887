<!-- One replica of two. What differs between them comes from the environment. -->
<clickhouse>
    <logger>
        <level>information</level>
        <console>true</console>
    </logger>
    <!-- No request leaves this machine. -->
    <send_crash_reports><enabled>false</enabled></send_crash_reports>
    <placement><use_imds>false</use_imds></placement>
    <!-- The program is a library in Python's process. -->
    <mlock_executable>false</mlock_executable>
    <skip_binary_checksum_checks>true</skip_binary_checksum_checks>
    <background_schedule_pool_size>64</background_schedule_pool_size>
    <!-- The default of the official server. With the single thread of chdb, replication lags far behind the inserts. -->
    <background_fetches_pool_size>16</background_fetches_pool_size>
    <listen_host>127.0.0.1</listen_host>
    <http_port from_env="HTTP_PORT"/>
    <tcp_port from_env="TCP_PORT"/>
    <interserver_http_host>127.0.0.1</interserver_http_host>
    <interserver_http_port from_env="REPLICATION_PORT"/>
    <path from_env="DATA"/>
    <tmp_path from_env="TEMPORARY"/>
    <users_config from_env="USERS"/>
    <default_profile>default</default_profile>
    <default_database>default</default_database>
    <mark_cache_size>5368709</mark_cache_size>
    <zookeeper>
        <node index="1"><host from_env="HOST_1"/><port from_env="PORT_1"/></node>
        <node index="2"><host from_env="HOST_2"/><port from_env="PORT_2"/></node>
        <node index="3"><host from_env="HOST_3"/><port from_env="PORT_3"/></node>
        <zookeeper_load_balancing from_env="LOAD_BALANCING"/>
        <session_timeout_ms>10000</session_timeout_ms>
        <identity from_env="IDENTITY"/>
        <root>/clickhouse</root>
    </zookeeper>
    <macros>
        <replica from_env="REPLICA"/>
    </macros>
</clickhouse>
